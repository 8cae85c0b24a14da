# Encrypts the TCP connections of an environment with TLS 1.3, and makes certificates.
add_layer(tls USES base env
  LINKS PkgConfig::openssl
  FACE tls.h adopt.h certificate.h own_certificate.h token.h foreign.h
  SOURCES tls.c adopt.c credentials.c stream.c certificate.c alt_names.c own_certificate.c token.c revoked.c foreign.c
  TEST_USES env_contract sim_world uv
  TEST_LINKS PkgConfig::openssl
  TESTS tls_test.c stream_test.c certificate_test.c own_certificate_test.c token_test.c revoked_test.c)
