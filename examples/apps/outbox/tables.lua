-- An order and its event are written together, so that no crash separates them. A relay sends the events on.
return require('flotilla.tables').define {
  orders = { key = { 'id' }, fields = { id = 'integer', item = 'string' } },
  outbox = { key = { 'id' }, fields = { id = 'string', order = 'table' } },
}
