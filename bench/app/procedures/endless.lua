-- Takes its whole budget of instructions, so its write is dropped.
return function(tx)
  tx:put('counter', '1')
  local n = 0
  while true do n = n + 1 end
end
