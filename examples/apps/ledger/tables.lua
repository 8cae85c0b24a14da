-- Double-entry bookkeeping, in cents. A transfer makes two entries whose sum is 0, and entries never change.
return require('flotilla.tables').define {
  accounts = { key = { 'id' }, fields = { id = 'string', balance = 'integer', last_entry = 'integer', may_owe = 'boolean?' } },
  entries = {
    key = { 'account', 'number' },
    fields = { account = 'string', number = 'integer', transfer = 'string', cents = 'integer', balance = 'integer' },
    indexes = { by_transfer = { 'transfer' } },
  },
}
