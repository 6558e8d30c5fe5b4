// The benchmark's asynchronous front end. slow_dependencies.go describes what it does.
"use strict";

const { existsSync, readFileSync } = require("node:fs");
const { createServer, get } = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");

// Plain "web" is the container's host name, which would bypass the proxy.
const ownService = "web.orch:8000";
const callsItself = process.argv.includes("--call-own-api");

/** @type {() => Promise<number>} */
const queryAPI = async () => {
  while (existsSync("/dev/shm/stalled")) {
    await sleep(50);
  }

  const meanMilliseconds = existsSync("/dev/shm/slow") ? 1500 : 150;
  const exponential = -Math.log(1 - Math.random()); // as in a real API, a few calls take much longer than most
  await sleep((meanMilliseconds * (1 + exponential)) / 2);
  return 200;
};

/** @type {() => Promise<number>} */
const queryAPIThroughProxy = () =>
  new Promise((resolve) => {
    const proxy = existsSync("/dev/shm/proxy") ? readFileSync("/dev/shm/proxy", "utf8").trim() : ownService;
    const request = get(`http://${proxy}/api`, (response) => resolve(Number(response.resume().statusCode)));
    request.on("error", () => resolve(502));
  });

/** @type {(path: string) => Promise<number>} */
const serve = async (path) => {
  if (path.startsWith("/static/")) {
    return 200;
  }
  if (path === "/api") {
    return queryAPI();
  }

  // Only the API knows which pages exist.
  const status = await (callsItself ? queryAPIThroughProxy() : queryAPI());
  return status === 200 && path !== "/page" ? 404 : status;
};

createServer(async (request, response) => {
  const status = await serve(String(request.url).split("?")[0]);
  response.writeHead(status, { "Content-Length": 4 }).end("done");
}).listen(8000);
