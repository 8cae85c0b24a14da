# Sidekiq. Its program `sidekiq` loads this file as the worker. ../programs.sh has the rules.
require 'sidekiq'
require 'sidekiq/api'

# After its default timeout of 5 s, the client would give up a BRPOP that may have taken a job.
redis = { url: "redis://127.0.0.1:#{ENV.fetch('REDIS_PORT')}", network_timeout: 120 }
Sidekiq.configure_client { |config| config.redis = redis }
Sidekiq.configure_server do |config|
  config.redis = redis
  config.options[:poll_interval_average] = 0.5
end

class Job
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(number, _padding)
    if (number % 7).zero? && !File.exist?("tried-#{number}")
      File.write("tried-#{number}", '')
      raise 'the first attempt fails'
    end
    File.write('done', "#{number}\n", mode: 'a')
  end
end

unless Sidekiq.server?
  $stdout.sync = true
  $stdin.each_line do |line|
    number = Integer(line)
    # A delayed job is a member of a sorted set, and this one is longer than a key may be.
    (number % 5).zero? ? Job.perform_in(1, number, 'x' * 10_000) : Job.perform_async(number, '')
    puts number
  end
  stats = Sidekiq::Stats.new
  raise "the statistics are wrong: #{stats.inspect}" unless stats.processes_size == 1 && stats.dead_size.zero?
end
