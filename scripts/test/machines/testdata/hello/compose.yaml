services:
  web:
    build: .
    ports: ["3000"]
    x-orch: {hosts: [shop.example], health: {path: /}, scale: {min: 3, max: 3}}
