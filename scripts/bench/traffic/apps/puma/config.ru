# frozen_string_literal: true

# The benchmark's application for Puma. servers.go describes what it does.

serve_page = lambda do |seconds|
  return 500 if File.exist?('/dev/shm/failing')

  sleep 3600 if File.exist?('/dev/shm/hanging')
  sleep(File.exist?('/dev/shm/slow') ? seconds * 10 : seconds)
  200
end

app = lambda do |env|
  status = env['PATH_INFO'] == '/health' ? 200 : 404
  status = serve_page.call(env['QUERY_STRING'].to_f / 1000) if env['PATH_INFO'] == '/page'

  [status, { 'Content-Length' => '4' }, ['done']]
end

run app
