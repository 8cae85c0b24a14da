-- Splits regions that get few writes but large ones, which split.max_ops does not notice.
return {
  after = 'splits',
  params = { max_bytes_per_s = { type = 'number', default = '8MiB', doc = 'a region to which more is written is split' } },
  run = function(round, params)
    for region in round.view:regions { hot = 1, moving = false, quorum = true, sampled = true, limit = 100 } do
      local median = region.samples[math.ceil(#region.samples / 2)]
      if median and region.write_bytes_per_s > params.max_bytes_per_s and region.age_ms > 60000 and not region.busy then
        round:split(region, median, ('pass heavy_writes: %.0f bytes per second'):format(region.write_bytes_per_s))
      end
    end
  end,
}
