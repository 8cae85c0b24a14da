# Generated into the build tree alone (README.md). The client library needs only the numbers of the fields.
set(protos kvrpc.proto pdpb.proto adminpb.proto raftpb.proto assertpb.proto backuppb.proto storepb.proto txnpb.proto)
add_fields(fields ${protos})
if(NOT PROJECT_IS_TOP_LEVEL)
  return()
endif()
add_protos(proto ${protos})
# How the program encodes and decodes messages: checked, limited, into an arena. Included as "decode/message.h".
add_protos(corpus corpus.proto) # tests alone
add_layer(decode USES base proto
  LINKS PkgConfig::libprotobuf_c
  TEST_USES corpus fields
  TEST_LINKS PkgConfig::jansson PkgConfig::libprotobuf_c
  FACE bridge.h decode.h message.h
  SOURCES bridge.c decode.c message.c
  TESTS bridge_test.c decode_test.c golden_test.c message_test.c)
