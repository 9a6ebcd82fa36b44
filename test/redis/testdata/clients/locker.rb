# Uses the gem redis. clients_programs_test.go describes the arguments, the input and the output.
require "redis"
require "securerandom"

host, port, name, ttl = ARGV
client = Redis.new(host: host, port: Integer(port))
value = nil
$stdout.sync = true

$stdin.each_line(chomp: true) do |step|
  answer =
    case step
    when "take" then client.set(name, value = SecureRandom.hex, nx: true, px: Integer(ttl))
    when "token" then client.call("COORD.TOKEN", name, value)
    when "extend" then client.call("SET", name, value, "IFEQ", value, "PX", ttl) == "OK"
    when "release" then client.call("DELIFEQ", name, value) == 1
    end
  puts answer == true ? "yes" : answer || "no"
rescue Redis::BaseError => e
  puts "error: #{e.message.inspect}"
end
