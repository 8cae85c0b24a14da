return require('flotilla.tables').define {
  members = {
    key = { 'id' },
    fields = { id = 'integer', email = 'string' },
    indexes = { by_email = { 'email', unique = true } },
  },
}
