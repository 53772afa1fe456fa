# Runs the operations of memcached/libraries.rs with Dalli. The arguments are the ports.
require "dalli"
require "json"
require "timeout"

$stdout.sync = true
Dalli.logger.level = Logger::FATAL
client = Dalli::Client.new(ARGV.map { |port| "127.0.0.1:#{port}" }, protocol: :meta)

$stdin.each_line do |line|
  operation, *keys = line.split
  # With Ruby 3.1, Dalli waits for a frozen server without a limit.
  result = Timeout.timeout(5) do
    case operation
    when "get" then { keys[0] => client.get(keys[0]) }
    when "get_multi" then client.get_multi(keys)
    when "set" then client.set(keys[0], "of-#{keys[0]}")
    when "page" then keys.each_with_object([]) { |key, misses| client.fetch(key) { misses << key; "of-#{key}" } }
    when "update" then !!client.set(keys[0], "new")
    when "quiet" then client.quiet { [client.set(keys[0], "of-#{keys[0]}"), client.delete(keys[1]), client.incr(keys[2])] }
    when "clear" then client.flush
    end
  end
  puts result.to_json
rescue StandardError => error
  client.close if error.is_a?(Timeout::Error)
  puts error.class.name.to_json
end
