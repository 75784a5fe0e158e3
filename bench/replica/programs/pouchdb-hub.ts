/** Serves PouchDB over HTTP on loopback, and sends the URL of a database to the parent. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import type { Settings } from "./job.ts";
import { type PouchDb, requirePeer, syncedLevelDown } from "./pouchdb.ts";

type Serve = (library: PouchDb, options: object) => RequestListener;

const settings = JSON.parse(process.argv[2] ?? "") as Settings & { readonly directory: string };
process.on("disconnect", () => process.exit());
process.chdir(settings.directory);
const library = requirePeer<PouchDb>(settings, "pouchdb-node").defaults({ db: syncedLevelDown(settings) });
// This mode has no authentication, validation or request log.
const server = createServer(requirePeer<Serve>(settings, "express-pouchdb")(library, { mode: "minimumForPouchDB" }));
await once(server.listen(0, "127.0.0.1"), "listening");
process.send?.(`http://127.0.0.1:${(server.address() as AddressInfo).port}/bench`);
