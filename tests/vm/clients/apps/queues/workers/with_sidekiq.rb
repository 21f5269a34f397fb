# A Sidekiq application. As a program, it does what produce.py does for the others.

require "sidekiq"
require "sidekiq/api"
require "timeout"

sentinels = ENV.fetch("SENTINELS").split.map { |it| { host: it.split(":")[0], port: it.split(":")[1].to_i } }
settings = sentinels.empty? ? { url: "redis://#{ENV.fetch("ADDRESS")}" } : { url: "redis://coterie", sentinels: }
Redis.silence_deprecations = true
Sidekiq.configure_server { |config| config.redis = settings }
Sidekiq.configure_client { |config| config.redis = settings }

class Job
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch("DONE"), "#{number} #{Process.pid}\n", mode: "a")
  end
end

class Failing
  include Sidekiq::Worker
  sidekiq_options retry: 0

  def perform = raise("on purpose")
end

def check_features
  Job.perform_in(1, 21)
  Job.perform_in(3600, 22)
  Failing.perform_async
  # The scheduler polls for the first time after up to 15 seconds.
  Timeout.timeout(90) { sleep 0.5 until Sidekiq::ScheduledSet.new.size == 1 && Sidekiq::DeadSet.new.size == 1 }
  Timeout.timeout(60) { sleep 0.5 until Sidekiq::Stats.new.then { |it| it.failed == 1 && it.enqueued.zero? } }
  raise "no heartbeat" unless Sidekiq::ProcessSet.new.map { |it| it["concurrency"] } == [10]
  raise "no queue" unless Sidekiq::Queue.all.map(&:name) == ["default"]
  raise "not deleted" unless Sidekiq::ScheduledSet.new.first.delete
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  $stdin.each_line do |line|
    line.strip == "features" ? check_features : Job.perform_async(Integer(line))
    puts "ok"
  rescue Redis::BaseError => e
    puts e.inspect
  end
end
