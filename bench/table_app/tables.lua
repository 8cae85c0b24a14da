-- bench/tables.sh removes the comment sign before the last index.
return require('flotilla.tables').define {
  users = {
    key = { 'id' }, fields = { id = 'integer', email = 'string', city = 'string?', age = 'integer' },
    indexes = {
      by_email = { 'email', unique = true }, by_city = { 'city' },
    },
    plain_writes = true, -- for table_by_hand
  },
  orders = {
    key = { 'id' }, fields = { id = 'integer', customer = 'integer', total = 'integer' },
    indexes = {
      -- by_customer = { 'customer' },
    },
  },
}
