# frozen_string_literal: true

require '/usr/share/redmine/config/environment'

# Prints what Rails knows about the client.
map '/client' do
  run(lambda do |env|
    request = ActionDispatch::Request.new(env)
    seen = env.select { |name, _| name.match?(/^(HTTP_|REMOTE_ADDR|SERVER_PROTOCOL|QUERY_STRING)/) }
    seen.update('request.ip' => request.ip, 'request.base_url' => request.base_url)
    [200, { 'Content-Type' => 'text/plain' }, [seen.map { |name, value| "#{name}: #{value}\n" }.join]]
  end)
end

run Rails.application
