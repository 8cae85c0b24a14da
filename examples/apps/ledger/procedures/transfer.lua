local db = require 'tables'

-- Moves money. The caller chooses the id, such as that of an invoice, so that nothing is paid twice.
return function(tx, id, from, to, cents)
  if type(cents) ~= 'number' or cents <= 0 or cents % 1 ~= 0 then return nil, 'the amount must be a whole number above 0' end
  if db.entries.by_transfer:range(tx, { id, limit = 1 })[1] then return nil, 'this transfer was made already' end
  for _, side in ipairs { { id = from, cents = -cents }, { id = to, cents = cents } } do
    local account = db.accounts:get(tx, side.id)
    if not account then return nil, 'there is no account ' .. side.id end -- a refusal also undoes the first side
    local balance, number = i64(account.balance) + side.cents, account.last_entry + 1 -- an i64 is never rounded
    if balance < i64(0) and not account.may_owe then return nil, 'not enough money' end
    db.accounts:update(tx, side.id, { balance = balance, last_entry = number })
    db.entries:insert(tx, { account = side.id, number = number, transfer = id, cents = side.cents, balance = balance })
  end
end
