# sidekiq_app.rb work | produce COUNT: Sidekiq.
require 'sidekiq/cli' if ARGV[0] == 'work'
require 'sidekiq'

ENV['REDIS_URL'] = ENV.fetch('URL')
if ENV.key?('SENTINELS')
  sentinels = ENV.fetch('SENTINELS').split(',').map { |host| { host: host, port: 26_379 } }
  Sidekiq.redis = { sentinels: sentinels, password: ENV.fetch('PASSWORD') }
end

# It leaves its trace outside the server.
class Finish
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch('DONE'), "#{number}\n", mode: 'a')
  end
end

# The worker requires this file once more.
if ARGV[0] == 'work'
  ARGV.clear
  Sidekiq.logger.level = Logger::WARN
  Sidekiq::CLI.instance.tap { |cli| cli.parse(['--require', __FILE__, '--concurrency', '4']) }.run
elsif ARGV[0] == 'produce'
  Integer(ARGV[1]).times do |number|
    Finish.perform_async(number)
  rescue Redis::BaseError => e
    warn e
    sleep 0.1
    retry
  end
end
