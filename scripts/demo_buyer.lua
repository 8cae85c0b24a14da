-- A buyer of the tour (demo.sh): buys tickets until it has 250 at the new price. Prints each price with its count.
local NEW_PRICE, TICKETS, LIMIT_SECONDS = 12, 250, 120

local db = assert(require('flotilla').open { endpoint = os.getenv 'FLOTILLA_ENDPOINT' })
local shop, bought, began = assert(db:namespace 'shop'), {}, os.time()
repeat
  local price = assert(shop:call 'buy')
  bought[price] = (bought[price] or 0) + 1
  assert(os.time() - began < LIMIT_SECONDS, 'the price does not change')
until bought[NEW_PRICE] == TICKETS
for price, count in pairs(bought) do print(price, count) end
db:close()
