-- bench/tables.sh removes the comment sign before the last index.
return require('flotilla.tables').define {
  users = {
    key = { 'id' }, fields = { id = 'integer', email = 'string', city = 'string?', age = 'integer' },
    indexes = {
      by_email = { 'email', unique = true }, by_city = { 'city' },
    },
  },
  orders = {
    key = { 'id' }, fields = { id = 'integer', customer = 'integer', total = 'integer' },
    indexes = {
      -- by_customer = { 'customer' },
    },
  },
}
