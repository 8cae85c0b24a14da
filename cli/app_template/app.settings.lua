-- Keep these on. They are off by default, because older apps and their data may depend on that.
return {
  exact_numbers = true,    -- 'account/' .. id has all digits of the id, and not only 14
  lists_keep_nulls = true, -- a list with nulls is stored as it has arrived
  explicit_ranges = true,  -- range(tx, { tenant }) with a nil tenant is an error, and not the rows of all tenants
}
