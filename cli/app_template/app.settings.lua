-- Keep these on. They are off by default, because the stored data of older apps may depend on that.
return {
  exact_numbers = true,    -- 'account/' .. id has all digits of the id, and not only 14
  lists_keep_nulls = true, -- a list with nulls is stored as it has arrived
}
