return require('flotilla.tables').define {
  users = {
    key = { 'id' },
    fields = { id = 'integer', email = 'string', city = 'string?' },
    indexes = { by_email = { 'email', unique = true }, by_city = { 'city' } },
  },
}
