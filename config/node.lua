-- A node's config: every option with its default. Copy the lines that you want to change and leave out the rest.
--
--   flotilla config check FILE      reports mistakes with their lines
--   flotilla init --config FILE     makes the data directory
--   flotilla start --config FILE    runs the node in the foreground
--
-- The file is Lua without io, os and the like: it may compute values. Sizes are numbers of bytes, or text with a unit
-- (B KiB MiB GiB TiB, powers of 1024). Durations are numbers in the unit at the end of the option's name, or text with
-- a unit (ms s m h d). Relative paths begin in the working directory of the process. Changes need a restart, except the
-- scripts in policy.lua_dir, which are reloaded.
return {
  -- The directory of all data: identity, write-ahead log, RocksDB, console socket. `flotilla init` makes it, `flotilla
  -- start` never does. To remove a node that runs alone, stop it and remove this directory.
  data_dir = 'data',

  -- 'store', or 'gateway': a node without replicas that forwards every request to the stores of the cluster at
  -- cluster.join. `flotilla start` makes the directory of a gateway if it is missing.
  role = 'store',

  -- Where the node listens: 'ip:port' or 'name:port', IPv6 in brackets, port 0 for any free one. If other machines
  -- can reach the address, the cluster uses TLS with certificates that it makes, unless tls or allow_remote is set.
  address = '127.0.0.1:7700',
  -- The address at which clients and other nodes reach this node. Empty: the same as `address`. Set it if `address` is
  -- '0.0.0.0:7700' or the node is behind a port mapping. Set it to a host name if the IP address may change.
  advertise_address = '',
  -- true lets other machines connect without encryption and certificates: on trusted networks only.
  allow_remote = false,
  -- true allows `flotilla fault partition`, which drops messages from this node to other stores: for tests only.
  allow_faults = false,

  -- Certificates of your own for TLS 1.3, as PEM files, which are read again when they change. Without them the cluster
  -- makes its own in data_dir. Until there are users, connections over loopback need no encryption.
  tls = {
    cert_file = '',
    key_file = '',
    ca_file = '',
    -- The common names in the certificates of all nodes, such as 'store1,store2' or '*.db.example.com'. Other
    -- certificates are users'. It may be empty only if `flotilla cert node` has made those of all nodes.
    node_names = '',
    -- PEM: revocation lists (CRL) of the authority in ca_file. The certificates on them are refused.
    crl_file = '',
    -- On stores: the hosts that the cluster's CA may put into certificates of gateways: 'kv.example.com, *.gw.internal'.
    gateway_hosts = '',
  },

  -- Memory for caches, write buffers, requests and Lua together. The node divides it, and shows the parts in the metric
  -- flotilla_memory_limit_bytes. At least 64 MiB, and at least 2 * (policy.memory_bytes + policy.session_memory_bytes):
  -- with the defaults, 256 MiB.
  memory_bytes = '512MiB',

  -- After SIGTERM, requests under way get this much time to finish. It must be less than 5 s.
  drain_ms = '3s',

  -- Several stores on this machine, for its many cores. A region never has two replicas on them.
  machine = {
    -- How many stores run here: about one for every two cores. They share memory_bytes. Each further store listens on
    -- the next ports: 7701 and 7781, and so on. After raising the number, run `flotilla init` again.
    stores = 1,
    -- The directories of the second and the following stores, such as '/mnt/b/flotilla,/mnt/c/flotilla'. The stores
    -- that are not listed have store-2, store-3, ... in data_dir.
    data_dirs = '',
  },

  -- The identity of a new data directory, read by `flotilla init`.
  init = {
    -- The number of this store in its cluster, from 1.
    store_id = 1,
    -- 32 hexadecimal digits; empty: drawn at random. With cluster.stores it must be set, the same on every node.
    -- Each new cluster needs another one, also if it replaces a lost cluster.
    cluster_id = '',
    -- true: `flotilla start` initialises an empty data directory. It joins the cluster at cluster.join, which lists all
    -- stores. The first of them founds the cluster, if all the others say that they are empty too.
    if_safe = false,
    -- A directory from `flotilla cert authority`, which becomes the cluster's CA. Stores that have it need no token.
    ca_dir = '',
    -- A file with a join token, instead of --token.
    token_file = '',
  },

  -- The stores of the cluster.
  cluster = {
    -- The init.store_id and address of each store, at most 16. The list must be the same on every node. It is empty
    -- for a node that runs alone. For example:
    --   { id = 1, address = '127.0.0.1:7701' },
    --   { id = 2, address = '127.0.0.1:7702' },
    --   { id = 3, address = '127.0.0.1:7703' },
    -- config/cluster/ has the configs of such a cluster.
    stores = {},
    -- For a node that joins a running cluster, instead of `stores`: some nodes of that cluster,
    -- '10.0.0.1:7700,10.0.0.2:7700'. `flotilla init` gets the number of the new store from them. Later the node asks
    -- them only if it reaches no store at the addresses that it knows.
    join = '',
    -- The location of this store, the largest unit first: 'zone=a,host=r7'. Replicas of a region are spread over zones,
    -- then over hosts.
    labels = '',
  },

  -- The Lua prompt on the running node: `flotilla console`.
  console = {
    -- 'unix:/path', or 'off'; empty: console.sock in data_dir. Only the node's user and root may connect.
    address = '',
    -- Open consoles at a time, up to 256; each has its own Lua state.
    sessions_max = 16,
    -- A console that is idle for this long is closed.
    idle_s = '1h',
  },

  -- The HTTP server: a web page that shows the cluster, and /metrics, /healthz and /readyz. Over loopback the last three
  -- need no password. Nor does the page, until the cluster has users.
  http = {
    -- Empty: off. A node with TLS also serves HTTPS at this address. Other machines must use HTTPS, with a certificate
    -- or the password of a user, unless the next options allow plain HTTP.
    address = '127.0.0.1:7780',
    -- true lets other machines read metrics and health over plain HTTP, without a user.
    allow_remote = false,
    -- true lets other machines read the web page over plain HTTP too, until there are users. It shows stored keys.
    allow_remote_page = false,
    -- true serves keys, transactions and watches as JSON under /v1. If the cluster has users, they need HTTPS.
    data_api = false,
    -- Further names that the header Host may have, such as those of a load balancer: 'kv.example.com, *.internal'.
    -- Those without * also go into the node's certificate, for HTTPS and Redis.
    host_names = '',
    -- Connections for /v1 and /assertions; further ones get 503. Their memory is a part of memory_bytes.
    -- 0: 128, or with data_api as many as a sixteenth of memory_bytes holds.
    connections_max = 0,
    -- How many of them may wait in a watch or a call. 0: nine tenths.
    watches_max = 0,
    -- Memory of each connection for the URL and the headers of a request and its response.
    head_bytes_max = '32KiB',
    -- An idle connection is closed after this time. Set it above the idle timeout of a load balancer.
    idle_s = '75s',
  },

  -- The Redis protocol, for namespaces of the mode redis.
  redis = {
    -- Where Redis clients connect: '127.0.0.1:6379'. Empty: off. Other machines must use TLS, unless allow_remote is set.
    address = '',
    -- The namespaces that SELECT 0, SELECT 1, ... choose.
    databases = { 'redis' },
    -- The address of the master in this node's answers to Sentinel clients. Empty: the address above.
    advertise_address = '',
    -- The name under which Sentinel clients ask for the master.
    master_name = 'mymaster',
    -- Further clients are refused. Fewer fit if the next option or the limit of open files is low.
    connections_max = 10000,
    -- The part of memory_bytes for connections, their commands and replies, and cached scripts. 0: an eighth.
    memory_bytes = 0,
    -- How long a command is tried again while its keys have no leader.
    timeout_ms = '30s',
    -- How old the data may be that a connection reads after READONLY.
    stale_ms = '5s',
  },

  -- The log of the node.
  log = {
    -- debug, info, warn or error. `flotilla log level` changes it at run time.
    level = 'info',
    -- logfmt or json; both write one record per line.
    format = 'logfmt',
    -- Empty: standard error. The node reopens the file at SIGHUP, for log rotation.
    file = '',
  },

  -- The write-ahead log and RocksDB.
  storage = {
    -- The length of a log segment, 1 MiB to 1 GiB. Segments are filled with zeros once, then recycled.
    segment_bytes = '64MiB',
    -- Empty segments that are kept ready. A value above 16 counts as 16.
    spare_segments = 2,
    -- Memory for rows that are not flushed yet. Below 64 MiB, data files and levels shrink with it.
    -- 0: about an eighth of memory_bytes, from 16 to 512 MiB.
    memtable_bytes = 0,
    -- Flushes and compactions that RocksDB may run at a time. At least 3: with fewer it can stall.
    background_jobs = 3,
    -- With less free disk space than this, writes get DISK_FULL; reads and deletes continue.
    disk_reserve_percent = 5,
    -- Size of the file BALLAST, which reserves space: remove it when the disk is full. At most 1 % of the disk. The
    -- node makes the file when it starts and finds enough free space. 0: no such file.
    ballast_bytes = '64MiB',
  },

  -- Limits for clients.
  limits = {
    -- The largest frame of a client, 5 to 16 MiB: a batch of 4 MiB must fit. Stores send each other up to 16 MiB.
    frame_max = '16MiB',
    -- Client connections; fewer if the process may not open enough files (ulimit -n). At the limit, a new connection
    -- replaces the one that has been idle longest.
    connections_max = 10000,
    -- Unanswered requests of one connection. At this number the node stops reading from the connection.
    inflight_max = 1024,
    -- Size of all requests and responses; above that clients get SERVER_IS_BUSY. 0: a share of memory_bytes.
    inflight_bytes_max = 0,
    -- Size of the responses that a client has not read. If it stays above this limit, the connection is closed.
    backlog_max = '64MiB',
    -- A new connection is closed if the client's first message, the hello, does not arrive within this time.
    hello_ms = '5s',
    -- A connection is closed after this time without traffic or running requests; a ping keeps it open.
    idle_ms = '5m',
  },

  -- Regions, and requests to them. Limits of waiting requests are for all regions of the node together.
  region = {
    -- Writes that are not answered yet: their size and their number. Above one of these limits, clients get
    -- SERVER_IS_BUSY.
    uncommitted_bytes_max = '64MiB',
    uncommitted_max = 65536,
    -- The pause that SERVER_IS_BUSY suggests to clients.
    busy_backoff_ms = '20ms',
    -- How many reads may wait for a majority or the disk; above that clients get SERVER_IS_BUSY.
    reads_max = 65536,
    -- Batches of writes up to this size are applied on the thread of the event loop, larger ones on the apply thread.
    apply_inline_bytes = '64KiB',
    -- The largest page of a scan, in rows and in bytes.
    scan_rows_max = 10000,
    scan_bytes_max = '4MiB',
    -- How many keys of each region are sampled. Policies may split a region at one of them.
    samples = 128,
    -- Log entries that are kept for a replica that lags behind. If it lacks more than that, it gets a snapshot.
    behind_max = 1000000,
    -- The highest rate at which this store receives snapshots, all of them together.
    copy_bytes_per_s = '64MiB',
    -- Leaders answer reads under a lease, and save a round trip to a majority. A lease relies on the clock, so a
    -- virtual machine that was paused may return old values.
    lease_reads = false,
    -- Leaders report namespaces that keep delaying each other, so that the policy gives them separate regions.
    separate_namespaces = true,
  },

  -- Watches of keys in namespaces of the mode txn.
  watch = {
    -- Memory for the latest changes, out of memory_bytes; 0: a sixteenth. A watcher that is further behind catches up.
    buffer_bytes = 0,
    -- Requests of watchers on this node, one for each watch and region. Further ones get RESOURCE_EXHAUSTED.
    polls_max = 10000,
  },

  -- The changes that `flotilla backup follow` reads.
  backup = {
    -- Changes that no registered repository waits for are kept up to this size; 0: a quarter of memory_bytes.
    buffer_bytes = 0,
    -- Disk space for changes that wait for a repository; 0: a tenth of the disk. A nearly full disk lowers the limit.
    -- At the limit the oldest changes are dropped, which leaves a gap.
    disk_bytes = 0,
  },

  -- The hybrid logical clock, which stamps every write.
  hlc = {
    -- A stamp is refused if it is ahead of this machine's clock by more than this.
    max_offset_ms = '500ms',
    -- The node saves an upper bound of its stamps, this far ahead of the clock. After a crash it continues above the
    -- bound, so stamps never go back.
    window_ms = '500ms',
  },

  -- The timestamp oracle.
  tso = {
    -- The node saves an upper bound of its timestamps, this far ahead of the clock. The next leader continues above the
    -- bound.
    window_ms = '500ms',
    -- The most timestamps that one request may get. There are 262,144 in a millisecond.
    count_max = 65536,
  },

  -- The scripts, and their limits.
  policy = {
    -- Time between two runs of the policies; 0: they never run.
    interval_ms = '5s',
    -- A folder with your rules, verbs and other scripts (`flotilla policy new`). What it lacks is built into the program.
    lua_dir = '',
    -- Parameters of policies, by the name of the script without .lua: params = { split = { max_bytes = 2 ^ 26 } }. Each
    -- script defines its parameters and their bounds; `flotilla policy list` shows all.
    params = {},
    -- Reloads the scripts when a file in lua_dir changes. If one is wrong, the running scripts stay.
    watch = true,
    -- Limits of one run of the policies: memory of the Lua state, instructions (which ends endless loops), and
    -- duration. Policies run when a core is idle, so a run takes longer on a busy machine.
    memory_bytes = '64MiB',
    instructions = 50000000,
    deadline_ms = '10s',
    -- The same limits for one console statement or admin verb.
    session_memory_bytes = '64MiB',
    session_instructions = 500000000,
    session_deadline_ms = '10s',
  },

  procedures = {
    -- Limits of one call: Lua instructions, which end endless loops, the rows that it reads, and what it writes.
    instructions = 1000000,
    rows = 10000,
    writes = 10000,
    write_bytes = '2MiB',
    -- Memory for the Lua state of an app. A call may read half as many bytes.
    memory_bytes = '32MiB',
    -- Calls that may be in tx:wait() on this node.
    waiters = 10000,
    -- Threads that run procedures. The calls of one region use one at a time.
    threads = 2,
  },
}
