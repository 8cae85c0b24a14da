-- A new namespace has these on anyway. To change one in a namespace with data, see docs/reference/procedures.md.
return {
  exact_numbers = true,    -- 'account/' .. id has all digits of the id, and not only 14
  lists_keep_nulls = true, -- a list with nulls is stored as it has arrived
  explicit_ranges = true,  -- range(tx, { tenant }) with a nil tenant is an error, and not the rows of all tenants
}
