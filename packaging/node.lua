-- The config of this machine's node. /usr/share/flotilla/config/node.lua shows every option.
--
--   sudo -u flotilla flotilla init --config /etc/flotilla/node.lua      once: makes the data directory
--   systemctl enable --now flotilla
--
-- To join a running cluster, add `--join HOST:PORT --token -` to the first command; `flotilla cluster token` on one of
-- its machines prints the token.
return {
  data_dir = '/var/lib/flotilla/data',
  address = '127.0.0.1:7700',
  -- For a cluster: the address by which other machines reach this one. Connections are encrypted.
  -- address = '10.0.0.1:7700',
  -- With such an address, this lets in Prometheus and browsers on other machines. They use HTTPS, and need a
  -- certificate or a password.
  -- http = { address = '0.0.0.0:7780' },
}
