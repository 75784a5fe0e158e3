// `npm run docs:serve [-- --port N]`: serves the built site on loopback. (`vitepress preview` listens on all interfaces.)
import { existsSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { API_PATH, outputDirectory } from "./paths.mjs";

const HOST = "127.0.0.1";

const port = parsePort();
if (!existsSync(join(outputDirectory, API_PATH))) fail("the site is not built; run `npm run docs` first");
// The build installs this package, so it is loaded after the check.
const { default: sirv } = await import("sirv");
const notFound = readFileSync(join(outputDirectory, "404.html"));
const serve = sirv(outputDirectory, {
  // Look files up on each request, so that a rebuild needs no restart.
  dev: true,
  etag: true,
  onNoMatch: (_request, response) => response.writeHead(404, { "content-type": "text/html" }).end(notFound),
});
const server = createServer(serve);
server.on("error", (error) => fail(`${error.message}; choose another port with \`npm run docs:serve -- --port N\``));
server.listen(port, HOST, () => console.log(`docs: http://${HOST}:${server.address().port}/ (Ctrl-C to stop)`));

function parsePort() {
  try {
    const { port } = parseArgs({ options: { port: { type: "string", default: "4173" } } }).values;
    if (!/^\d+$/.test(port) || Number(port) > 65_535) throw new Error(`--port ${port} is not a number from 0 to 65535`);
    return Number(port);
  } catch (error) {
    return fail(`${error.message}\nusage: npm run docs:serve [-- --port N]`);
  }
}

function fail(message) {
  console.error(`docs: ${message}`);
  process.exit(1);
}
