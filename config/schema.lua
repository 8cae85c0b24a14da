-- Every option of a node: its name, its allowed values, and its default.
--
-- This file is data. It is embedded in the program: `flotilla config check` and `flotilla start` check a config
-- against it. An option is
--
--   { name = 'segment_bytes', type = 'size', default = '64MiB', min = '1MiB', max = '1GiB', doc = '...' }
--
--   type      text      with `choices`, if only some words are allowed
--             names     a list of texts without commas; the program sees them as one text, with commas between them
--             path      text; a relative one begins at the working directory of the process
--             address   'ip:port' (IPv6 in brackets; port 0: any free one), 'name:port' or 'unix:/path'
--             boolean
--             integer   a whole number
--             size      bytes: a number, or text with a unit: B KiB MiB GiB TiB (powers of 1024)
--             duration  a number in the unit at the end of the name (_ms, _s), or text with a unit: ms s m h d
--             table     a group of options, which are declared in `options`
--             list      at most `max` tables with the same `options`; those without a default must be set in each table
--             values    { script = { name = value } }, at most `max` values in all: the parameters that scripts declare
--   default   the value if the option is not set, written as in a config
--   empty     what the default '' means: the name of another option, or words for the user
--   min, max  the least and the greatest allowed value
--   live      true: `flotilla config set` changes it while the node runs
--
-- Options are declared only here: the build generates their fields in struct config and their defaults from this file
-- (runtime/config/generate_options.c). config/node.lua shows them to users; a test checks that both files agree.
return {
  { name = 'data_dir', type = 'path', default = 'data',
    doc = 'The directory of all data: identity, log, RocksDB, console socket. `flotilla init` makes it.' },
  { name = 'role', type = 'text', default = 'store', choices = { 'store', 'gateway' },
    doc = 'A gateway has no replicas: it forwards every request to the stores of the cluster at cluster.join.' },
  { name = 'address', type = 'address', default = '127.0.0.1:7700',
    doc = 'Where this node listens for clients and other nodes.' },
  { name = 'advertise_address', type = 'address', default = '', empty = 'address',
    doc = 'The address that clients and other nodes use. Set it with 0.0.0.0, a port mapping or a host name.' },
  { name = 'allow_remote', type = 'boolean', default = false,
    doc = 'Lets other machines connect without encryption and certificates, until there are users: trusted networks only.' },
  { name = 'allow_faults', type = 'boolean', default = false,
    doc = 'Allows `flotilla fault partition`, which drops messages from this node to other stores: for tests only.' },
  { name = 'memory_bytes', type = 'size', default = '512MiB', min = '64MiB', max = '16TiB',
    doc = 'Memory for caches, write buffers, requests and Lua together; the node divides it. Lua may use half of it: '
      .. 'with the default Lua limits, set at least 256MiB. In a cgroup with a limit the default is half of that.' },
  { name = 'drain_ms', type = 'duration', default = '3s', min = 0, max = 4999,
    doc = 'How long running requests may take to finish after SIGTERM.' },

  { name = 'tls', type = 'table',
    doc = 'Certificates of your own for TLS 1.3: all three files, or none. Without them the cluster makes its own.', options = {
    { name = 'cert_file', type = 'path', default = '', empty = 'made by the cluster',
      doc = "PEM: this node's certificate (server and client use), then intermediate ones. "
        .. "Changed files are reloaded." },
    { name = 'key_file', type = 'path', default = '', empty = 'made by the cluster',
      doc = 'PEM: its private key, without a passphrase.' },
    { name = 'ca_file', type = 'path', default = '', empty = 'made by the cluster',
      doc = "PEM: the authority that signs the certificates of this cluster's nodes and users; may be an intermediate one." },
    { name = 'node_names', type = 'text', default = '', empty = 'those of flotilla cert node',
      doc = "Comma-separated common names of the nodes' certificates, with * for any characters. "
        .. "All others are users'. Required if another tool makes the certificates." },
    { name = 'crl_file', type = 'path', default = '', empty = 'none',
      doc = 'PEM: revocation lists (CRL) of that authority. The certificates on them are refused.' },
    { name = 'gateway_hosts', type = 'text', default = '', empty = 'none',
      doc = "On stores: the hosts that the cluster's CA may put into certificates of gateways: 'kv.example.com, *.gw.internal'." },
  } },

  { name = 'init', type = 'table', doc = 'The identity of a new data directory, read by `flotilla init`.', options = {
    { name = 'store_id', type = 'integer', default = 1, min = 1, max = 4294967295,
      doc = 'The number of this store in its cluster.' },
    { name = 'cluster_id', type = 'text', default = '', empty = 'drawn at random',
      doc = '32 hexadecimal digits. Required if cluster.stores is set. Each new cluster needs a new id.' },
    { name = 'if_safe', type = 'boolean', default = false,
      doc = '`flotilla start` initialises an empty data directory: it joins the cluster at cluster.join. The first '
        .. 'node of that list bootstraps one, if all the others say that they are empty too.' },
    { name = 'ca_dir', type = 'path', default = '', empty = 'none',
      doc = "A directory from `flotilla cert authority`, which becomes the cluster's CA. Stores that have it "
        .. 'join without a token.' },
    { name = 'token_file', type = 'path', default = '', empty = 'none',
      doc = 'A file with a join token, instead of --token.' },
  } },

  { name = 'cluster', type = 'table', doc = 'The stores of the cluster.', options = {
    { name = 'stores', type = 'list', default = {}, max = 16,
      doc = 'All stores, the same list on every node; empty: a node that runs alone.', options = {
        { name = 'id', type = 'integer', min = 1, max = 4294967295,
          doc = 'The init.store_id of that node.' },
        { name = 'address', type = 'address',
          doc = 'The address of that node, for clients and other nodes.' },
      } },
    { name = 'join', type = 'text', default = '', empty = 'none',
      doc = "Comma-separated addresses of a running cluster: `flotilla init` creates a store that joins it. "
        .. "Later the node uses them to find the cluster if all store addresses have changed." },
    { name = 'labels', type = 'text', default = '', empty = 'none',
      doc = "The location of this store, the largest unit first: 'zone=a,host=r7'. Replicas of a region are spread over locations." },
  } },

  { name = 'console', type = 'table', doc = 'The Lua prompt on the running node: `flotilla console`.', options = {
    { name = 'address', type = 'address', default = '', empty = 'console.sock in data_dir',
      choices = { 'off' },
      doc = "A Unix socket for the node's user and root: 'unix:/path'. 'off': no console, also none on the node's port." },
    { name = 'sessions_max', type = 'integer', default = 16, min = 1, max = 256,
      doc = 'Maximum number of open consoles; each has its own Lua state. One is reserved for the Unix socket.' },
    { name = 'idle_s', type = 'duration', default = '1h', min = 1, max = '720h',
      doc = 'A console that is idle for this long is closed.' },
  } },

  { name = 'http', type = 'table', doc = 'A web page that shows the cluster; metrics and health: /metrics, /healthz, /readyz.', options = {
    { name = 'address', type = 'address', default = '127.0.0.1:7780', empty = 'off',
      doc = 'The HTTP listen address. With TLS it also serves HTTPS, with user login; other machines must use HTTPS.' },
    { name = 'allow_remote', type = 'boolean', default = false,
      doc = 'Lets other machines read metrics and health over plain HTTP, without login. '
        .. 'The top-level allow_remote does that too.' },
    { name = 'allow_remote_page', type = 'boolean', default = false,
      doc = 'Lets other machines also open the web page over plain HTTP, until there are users. The page shows stored keys.' },
    { name = 'data_api', type = 'boolean', default = false,
      doc = 'Serves keys, transactions and watches as JSON under /v1. If the cluster has users, they need HTTPS.' },
    { name = 'host_names', type = 'text', default = '', empty = 'none',
      doc = "Further names that the header Host may have, such as those of a load balancer: 'kv.example.com, *.internal'. "
        .. "Those without * also go into the node's certificate, for HTTPS and Redis." },
    { name = 'connections_max', type = 'integer', default = 0, min = 0, max = 1000000,
      doc = 'Connections for /v1 and /assertions, out of memory_bytes; further ones get 503. '
        .. '0: 128, or with data_api as many as a sixteenth of memory_bytes holds.' },
    { name = 'watches_max', type = 'integer', default = 0, min = 0, max = 1000000,
      doc = 'How many of them may wait in a watch or a call; further ones get 503. 0: nine tenths.' },
    { name = 'head_bytes_max', type = 'size', default = '32KiB', min = '4KiB', max = '1MiB',
      doc = 'Memory of each connection for the URL and the headers of a request and its response.' },
    { name = 'idle_s', type = 'duration', default = '75s', min = 1, max = '24h',
      doc = 'An idle connection is closed after this time. Set it above the idle timeout of a load balancer.' },
  } },

  { name = 'log', type = 'table', doc = 'The log of the node.', options = {
    { name = 'level', type = 'text', default = 'info', choices = { 'debug', 'info', 'warn', 'error' },
      doc = 'The lowest level that is written. `flotilla log level` changes it at run time.' },
    { name = 'format', type = 'text', default = 'logfmt', choices = { 'logfmt', 'json' },
      doc = 'The log format. Both formats write one record per line.' },
    { name = 'file', type = 'path', default = '', empty = 'standard error',
      doc = 'The log file. The node reopens it on SIGHUP, for log rotation.' },
  } },

  { name = 'storage', type = 'table', doc = 'The write-ahead log and RocksDB.', options = {
    { name = 'segment_bytes', type = 'size', default = '64MiB', min = '1MiB', max = '1GiB',
      doc = 'The length of a log segment; less on a small disk. Segments are filled with zeros once, then recycled.' },
    { name = 'spare_segments', type = 'integer', default = 2, min = 1, max = 64,
      doc = 'Empty segments that are kept ready. A value above 16 counts as 16.' },
    { name = 'memtable_bytes', type = 'size', default = 0, min = 0, max = '4GiB',
      doc = 'Memory for rows that are not flushed yet. Below 64 MiB, data files and levels shrink with it. '
        .. '0: about an eighth of memory_bytes, from 16 to 512 MiB.' },
    { name = 'background_jobs', type = 'integer', default = 3, min = 3, max = 64,
      doc = 'Maximum number of concurrent RocksDB flushes and compactions.' },
    { name = 'disk_reserve_percent', type = 'integer', default = 5, min = 0, max = 50,
      doc = 'Below this percentage of free disk space, writes get DISK_FULL; reads and deletes continue.' },
    { name = 'ballast_bytes', type = 'size', default = '64MiB', min = 0, max = '1TiB',
      doc = 'Size of the file BALLAST; delete it to free space on a full disk. At most 1 % of the disk. 0: none.' },
  } },

  { name = 'limits', type = 'table', doc = 'Limits for clients.', options = {
    { name = 'frame_max', type = 'size', default = '16MiB', min = '5MiB', max = '16MiB',
      doc = 'Maximum size of a frame from a client; a batch of 4 MiB must fit.' },
    { name = 'connections_max', type = 'integer', default = 10000, min = 1, max = 1000000,
      doc = 'Maximum client connections, also limited by ulimit -n. '
        .. 'At the limit, a new one replaces the longest idle.' },
    { name = 'inflight_max', type = 'integer', default = 1024, min = 1, max = 65536,
      doc = 'Unanswered requests of one connection; above that the node stops reading from it.' },
    { name = 'inflight_bytes_max', type = 'size', default = 0, min = 0, max = '1TiB',
      doc = 'Size of all requests and responses; above that clients get SERVER_IS_BUSY. 0: a share of memory_bytes.' },
    { name = 'backlog_max', type = 'size', default = '64MiB', min = '1MiB', max = '4GiB',
      doc = 'Maximum size of responses that a client has not read; above that its connection is closed.' },
    { name = 'hello_ms', type = 'duration', default = '5s', min = '100ms', max = '5m',
      doc = 'A new connection is closed if the client sends no hello (its first message) within this time.' },
    { name = 'idle_ms', type = 'duration', default = '5m', min = '1s', max = '24h',
      doc = 'An idle connection is closed after this time; a ping keeps it open.' },
  } },

  { name = 'region', type = 'table', doc = 'Limits for the requests of all regions of a store together.', options = {
    { name = 'uncommitted_bytes_max', type = 'size', default = '64MiB', min = '4MiB', max = '4GiB', live = true,
      doc = 'Bytes of writes that are not answered yet; above that clients get SERVER_IS_BUSY.' },
    { name = 'uncommitted_max', type = 'integer', default = 65536, min = 1, max = 16777216, live = true,
      doc = 'Maximum unanswered writes; above that clients get SERVER_IS_BUSY. A batch must fit; '
        .. 'an assertion is three writes.' },
    { name = 'busy_backoff_ms', type = 'duration', default = 20, min = 1, max = '10s', live = true,
      doc = 'The pause that SERVER_IS_BUSY suggests to clients.' },
    { name = 'reads_max', type = 'integer', default = 65536, min = 1, max = 16777216, live = true,
      doc = 'Reads that wait for a majority or the disk; above that clients get SERVER_IS_BUSY.' },
    { name = 'apply_inline_bytes', type = 'size', default = '64KiB', min = 0, max = '4MiB', live = true,
      doc = 'Smaller batches of writes are applied on the loop thread, larger ones on the apply thread.' },
    { name = 'scan_rows_max', type = 'integer', default = 10000, min = 1, max = 1000000,
      doc = 'Maximum number of rows in one page of a scan.' },
    { name = 'scan_bytes_max', type = 'size', default = '4MiB', min = '4KiB', max = '16MiB',
      doc = 'Maximum size of one page of a scan.' },
    { name = 'samples', type = 'integer', default = 128, min = 2, max = 65536,
      doc = 'Number of keys sampled per region, for the policies.' },
    { name = 'behind_max', type = 'integer', default = 1000000, min = 1, max = 1000000000, live = true,
      doc = 'Log entries that are kept for a lagging replica of a region; above that it gets a snapshot.' },
    { name = 'copy_bytes_per_s', type = 'size', default = '64MiB', min = '1MiB', max = '16GiB', live = true,
      doc = 'Limit on the total rate at which this store receives snapshots.' },
    { name = 'lease_reads', type = 'boolean', default = false,
      doc = 'Leaders answer reads under a lease, and save a round trip to a majority. A lease relies on the clock, so a '
        .. 'virtual machine that was paused may return old values.' },
    { name = 'separate_namespaces', type = 'boolean', default = true,
      doc = 'Leaders report namespaces that keep delaying each other, so that the policy gives them separate regions.' },
  } },

  { name = 'watch', type = 'table', doc = 'Watches of keys in namespaces of the mode txn.', options = {
    { name = 'buffer_bytes', type = 'size', default = 0, min = 0, max = '16GiB',
      doc = 'Memory for the latest changes, out of memory_bytes; 0: a sixteenth. A watcher that is further behind catches up.' },
    { name = 'polls_max', type = 'integer', default = 10000, min = 1, max = 1000000,
      doc = 'Requests of watchers on this node, one for each watch and region; above that: RESOURCE_EXHAUSTED.' },
  } },

  { name = 'hlc', type = 'table', doc = 'The hybrid logical clock, which timestamps every write.', options = {
    { name = 'max_offset_ms', type = 'duration', default = '500ms', min = 1, max = '10s',
      doc = "Maximum clock offset: a timestamp further ahead of this machine's clock is refused. "
        .. 'Keep it above twice the time that a message takes from one store to another.' },
    { name = 'window_ms', type = 'duration', default = '500ms', min = '100ms', max = '1m',
      doc = 'How far ahead of the clock a bound is saved, so timestamps never go back after a crash; '
        .. 'at most max_offset_ms.' },
  } },

  { name = 'tso', type = 'table', doc = 'The timestamp oracle.', options = {
    { name = 'window_ms', type = 'duration', default = '500ms', min = '100ms', max = '1m',
      doc = 'How far ahead of the clock the upper bound of timestamps is saved; the next leader continues above it.' },
    { name = 'count_max', type = 'integer', default = 65536, min = 1, max = 262144,
      doc = 'Timestamps of one request.' },
  } },

  { name = 'policy', type = 'table', doc = 'The scripts, and their limits.', options = {
    { name = 'interval_ms', type = 'duration', default = '5s', min = 0, max = '1h',
      doc = 'Time between two runs of the policies; 0: they never run.' },
    { name = 'lua_dir', type = 'path', default = '', empty = 'the scripts that are built into the program',
      doc = 'A folder with your rules, verbs and other scripts. What it lacks comes from the built-in ones.' },
    { name = 'params', type = 'values', default = {}, max = 64,
      doc = 'Parameters of policies: { split = { max_bytes = 2 ^ 26 } }. `flotilla policy list` shows all.' },
    { name = 'watch', type = 'boolean', default = true,
      doc = 'Reloads the scripts when a file in lua_dir changes. If one is invalid, the old scripts keep running.' },
    { name = 'memory_bytes', type = 'size', default = '64MiB', min = '1MiB', max = '4GiB',
      doc = 'Memory limit for the Lua state of the policies.' },
    { name = 'instructions', type = 'integer', default = 50000000, min = 10000, max = 1000000000000,
      doc = 'Maximum Lua instructions in one run of the policies.' },
    { name = 'deadline_ms', type = 'duration', default = '10s', min = '10ms', max = '10m',
      doc = 'Time limit for one run of the policies. On a busy machine they take longer.' },
    { name = 'session_memory_bytes', type = 'size', default = '64MiB', min = '1MiB', max = '4GiB',
      doc = 'Memory limit for the Lua state of a console or an admin verb.' },
    { name = 'session_instructions', type = 'integer', default = 500000000, min = 10000, max = 1000000000000,
      doc = 'Maximum Lua instructions in one console statement or admin verb.' },
    { name = 'session_deadline_ms', type = 'duration', default = '10s', min = '10ms', max = '24h',
      doc = 'Time limit for one console statement or admin verb.' },
  } },
  { name = 'procedures', type = 'table', doc = 'Calls of procedures, and their limits.', options = {
    { name = 'instructions', type = 'integer', default = 1000000, min = 10000, max = 4000000000,
      doc = 'Maximum Lua instructions of one call.' },
    { name = 'memory_bytes', type = 'size', default = '32MiB', min = '1MiB', max = '1GiB',
      doc = 'Memory limit for the Lua state of an app, and half of it for the rows that one call reads.' },
    { name = 'rows', type = 'integer', default = 10000, min = 10, max = 5000000,
      doc = 'Maximum rows that one call reads.' },
    { name = 'writes', type = 'integer', default = 10000, min = 10, max = 1000000,
      doc = 'Maximum keys that one call writes, schedules or cancels.' },
    { name = 'write_bytes', type = 'size', default = '2MiB', min = '64KiB', max = '256MiB',
      doc = 'Maximum bytes that one call writes, with 64 more for each key.' },
    { name = 'waiters', type = 'integer', default = 10000, min = 0, max = 1000000,
      doc = 'Maximum calls that are in tx:wait() on this node.' },
    { name = 'threads', type = 'integer', default = 2, min = 1, max = 64,
      doc = 'Threads that run procedures. The calls of one region use one at a time, and large calls have a further one.' },
  } },

  { name = 'redis', type = 'table', doc = 'The Redis protocol, for namespaces of the mode redis.', options = {
    { name = 'address', type = 'address', default = '', empty = 'off',
      doc = "Where Redis clients connect: '127.0.0.1:6379'. Other machines must use TLS, unless allow_remote is set." },
    { name = 'databases', type = 'names', default = { 'redis' },
      doc = 'The namespaces that SELECT 0, SELECT 1, ... choose.' },
    { name = 'advertise_address', type = 'address', default = '', empty = 'redis.address',
      doc = "The address of the master in this node's answers to Sentinel clients. Set it with a port mapping." },
    { name = 'master_name', type = 'text', default = 'mymaster',
      doc = 'The name under which Sentinel clients ask for the master.' },
    { name = 'connections_max', type = 'integer', default = 10000, min = 1, max = 1000000,
      doc = 'Further clients are refused. Fewer fit if redis.memory_bytes or the limit of open files is low.' },
    { name = 'memory_bytes', type = 'size', default = 0, min = 0, max = '1TiB',
      doc = 'The part of memory_bytes for connections, their commands and replies, and cached scripts. 0: an eighth.' },
    { name = 'timeout_ms', type = 'duration', default = '30s', min = 100, max = '10m',
      doc = 'How long a command is tried again while its keys have no leader.' },
    { name = 'stale_ms', type = 'duration', default = '5s', min = 1, max = '24h',
      doc = 'How old the data may be that a connection reads after READONLY.' },
  } },

  { name = 'machine', type = 'table', doc = 'Several stores on this machine, for its many cores.', options = {
    { name = 'stores', type = 'integer', default = 1, min = 1, max = 64,
      doc = 'How many stores run here. They share memory_bytes, and each further one listens on the next ports.' },
    { name = 'data_dirs', type = 'text', default = '', empty = 'store-2, store-3, ... in data_dir',
      doc = 'Comma-separated directories of the second and the following stores, such as one on each disk.' },
  } },

  { name = 'backup', type = 'table', doc = 'The changes that `flotilla backup follow` reads.', options = {
    { name = 'buffer_bytes', type = 'size', default = 0, min = 0, max = '1TiB',
      doc = 'Changes that no registered repository waits for are kept up to this size; 0: a quarter of memory_bytes.' },
    { name = 'disk_bytes', type = 'size', default = 0, min = 0, max = '64TiB',
      doc = 'Disk space for changes that wait for a repository; 0: a tenth of the disk. A nearly full disk lowers the limit.' },
  } },
}
