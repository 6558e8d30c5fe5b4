// The benchmark's application for Node. servers.go describes what it does.
"use strict";

const { createHash } = require("node:crypto");
const { existsSync } = require("node:fs");
const { createServer } = require("node:http");

// Node has no workers. Instead, every request needs a connection of a pool, as if to load its session from a database.
const freeAt = Array(Number(process.env.WORKERS)).fill(0);

/** @type {(milliseconds: number, done: () => void) => void} */
const usePool = (milliseconds, done) => {
  const now = process.uptime() * 1000;
  const next = freeAt.indexOf(Math.min(...freeAt));
  freeAt[next] = Math.max(freeAt[next], now) + milliseconds;
  setTimeout(done, freeAt[next] - now);
};

const server = createServer((request, response) => {
  const [path, query] = String(request.url).split("?");
  /** @type {(status: number) => unknown} */
  const respond = (status) => response.writeHead(status, { "Content-Length": 4 }).end("done");

  if (path !== "/page") {
    usePool(0, () => respond(path === "/health" ? 200 : 404));
  } else if (existsSync("/dev/shm/failing")) {
    respond(500);
  } else if (!existsSync("/dev/shm/hanging")) {
    usePool(Number(query) * (existsSync("/dev/shm/slow") ? 10 : 1), () => respond(200));
  }
});

server.on("upgrade", (request, socket) => {
  const key = `${request.headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`; // RFC 6455
  socket.on("error", () => socket.destroy());
  socket.write(
    "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
      `Sec-WebSocket-Accept: ${createHash("sha1").update(key).digest("base64")}\r\n\r\n`,
  );
});

server.listen(8000);
