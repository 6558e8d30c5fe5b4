# How the first member creates the database. Patroni then keeps the dcs section in etcd, where
# `patronictl edit-config` changes it.
bootstrap:
  initdb: [data-checksums, {encoding: UTF8}]
  dcs:
    ttl: 20 # the lowest that Patroni allows
    loop_wait: 2
    retry_timeout: 5
    synchronous_mode: true
    synchronous_mode_strict: true # without a standby, commits wait
    failsafe_mode: true # without etcd, the primary continues while it reaches both standbys
    postgresql:
      use_pg_rewind: true
      remove_data_directory_on_rewind_failure: true
      parameters:
        wal_keep_size: 256MB
        max_slot_wal_keep_size: 2GB
        # Commits wait until a lost standby is noticed, and until a standby finds the new primary.
        wal_sender_timeout: 10s
        wal_receiver_timeout: 10s
        wal_receiver_status_interval: 2s
        wal_retrieve_retry_interval: 500ms
