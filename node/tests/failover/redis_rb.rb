# redis_rb.rb sentinel: a client of table.py.
require 'redis'

$stdout.sync = true
sentinels = ENV.fetch('HOSTS').split(',').map { |host| { host: host, port: 26_379 } }
client = Redis.new(url: 'redis://mymaster', sentinels: sentinels, password: ENV.fetch('PASSWORD'), timeout: 2)

(0..).each do |step|
  key = "#{ENV.fetch('NAME')}:#{step}"
  begin
    client.set(key, step)
    puts client.get(key) == step.to_s ? "ok #{step}" : 'another value'
  rescue Redis::BaseError => e
    puts e.inspect
  end
  sleep 0.1
end
