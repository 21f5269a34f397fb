# Counts through Sentinel with redis-client, the library of Sidekiq. See failover.py.

require "redis-client"

sentinels = ENV.fetch("REDIS_SENTINELS").split(",").map do |address|
  host, port = address.split(":")
  { host: host, port: Integer(port) }
end
options = { name: "mymaster", sentinels: sentinels }
if ENV.key?("COTERIE_CA")
  user, password = ENV.values_at("COTERIE_USER", "COTERIE_TOKEN")
  options.merge!(username: user, password: password, sentinel_username: user, sentinel_password: password)
  options.merge!(ssl: true, ssl_params: { ca_file: ENV.fetch("COTERIE_CA") })
end
client = RedisClient.sentinel(**options).new_client

$stdout.sync = true
loop do
  puts "#{client.call("INCR", "shop:#{ARGV[0]}")} #{client.call("INFO", "server")[/^node:(\d+)/, 1]}"
rescue RedisClient::Error => error
  warn error.inspect
ensure
  sleep 0.1
end
