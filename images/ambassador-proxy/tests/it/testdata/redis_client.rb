# Uses Ruby's redis as an application does. Arguments: the ports of two pools, the second one with a password.
require "redis"

def same(expected, found, what)
  return if found == expected

  abort "#{what}: expected #{expected.inspect}, found #{found.inspect}"
end

plain, secret = ARGV
[[plain, nil], [secret, "secret"]].each do |port, password|
  redis = Redis.new(host: "127.0.0.1", port: port.to_i, password: password, timeout: 5)
  names = (0...200).map { |number| "ruby#{number}" }
  names.each { |name| same("OK", redis.set(name, name), "set") }
  same(["ruby0", "ruby1", nil], redis.mget("ruby0", "ruby1", "missing"), "mget")
  same(names.sort, redis.scan_each(match: "ruby*", count: 30).to_a.uniq.sort, "scan")

  replies = redis.multi do |transaction|
    transaction.set("ruby0", 1)
    transaction.incr("ruby0")
    transaction.get("ruby0")
  end
  same(["OK", 2, "2"], replies, "multi")
  replies = redis.pipelined do |pipeline|
    pipeline.incr("ruby0")
    pipeline.get("ruby1")
  end
  same([3, "ruby1"], replies, "pipelined")

  replies = redis.watch("ruby0") do
    redis.incr("ruby0")
    redis.multi { |transaction| transaction.set("ruby0", "unchecked") }
  end
  same(nil, replies, "transaction after a change of a watched key")
  same("4", redis.get("ruby0"), "get after watch")
end
puts "all ok"
