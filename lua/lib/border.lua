-- The earlier name of lib/readable_key.lua, for stored policies.
require('migrate.policy').note_old_name("'lib.border'", "'lib.readable_key'")
return require 'lib.readable_key'
