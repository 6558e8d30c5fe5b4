# Postfix receives mail and hands it to Dovecot, which also checks the passwords for it.
name: mail
services:
  postfix:
    image: ${IMAGE}
    command: [postfix, start-fg]
    init: false # only as process 1 does start-fg become Postfix's master, which must get the signal
    ports: ["25:25", "587:587"]
    volumes:
      - ./main.cf:/etc/postfix/main.cf:ro
      - ./master.cf:/etc/postfix/master.cf:ro
      - queue:/var/spool/postfix
    depends_on: [dovecot]
    x-orch:
      certificates: [{host: mail.example.com, target: /etc/tls, reload: SIGHUP}]

  dovecot:
    image: ${IMAGE}
    command: [dovecot, -F]
    ports: ["993:993"]
    expose: ["24", "12345"]
    volumes:
      - ./dovecot.conf:/etc/dovecot/dovecot.conf:ro
      - mailboxes:/var/mail
    x-orch:
      # Dovecot's own reload drops the logins that are in progress. During a restart, they wait.
      certificates: [{host: mail.example.com, target: /etc/tls}]

volumes:
  queue:
  mailboxes:
