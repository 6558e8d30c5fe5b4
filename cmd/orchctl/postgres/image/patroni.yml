# The settings of every member. Its name, addresses and passwords come from the environment.
scope: db
watchdog: {mode: "off"}
restapi:
  listen: 0.0.0.0:8008
etcd3:
  protocol: https
  hosts: [etcd-1.etcd.orch:2379, etcd-2.etcd.orch:2379, etcd-3.etcd.orch:2379]
  cacert: /tmp/tls.crt
  cert: /tmp/tls.crt
  key: /tmp/tls.key
postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/pg
  pgpass: /tmp/pgpass
  use_unix_socket: true
  use_unix_socket_repl: true
  basebackup: {checkpoint: fast}
  callbacks: {on_start: member, on_role_change: member}
  authentication:
    superuser: {username: postgres, sslmode: require}
    replication: {username: replicator, sslmode: require}
  parameters:
    unix_socket_directories: /tmp
    ssl: "on"
    ssl_cert_file: /tmp/tls.crt
    ssl_key_file: /tmp/tls.key
  # Clients arrive from the address of orch's relay, so only passwords count.
  pg_hba:
    - local all all trust
    - local replication all trust
    - host samerole +orch_confined all scram-sha-256 # the roles of `postgres create`
    - host all +orch_confined all reject
    - host all all all scram-sha-256
    - hostssl replication replicator all scram-sha-256
