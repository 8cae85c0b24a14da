-- The app's tables. To add an index later, write it here and push: it is built while the app serves.
return require('flotilla.tables').define {
  users = {
    key = { 'name' },
    fields = { name = 'string', email = 'string', city = 'string?' },
    indexes = { by_email = { 'email', unique = true } },
  },
}
