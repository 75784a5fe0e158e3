/** A child process that stalls while replacing the file "a", and then prints the lease of its session. */
import { once } from "node:events";
import { connect } from "../../../src/api/connect.ts";
import { afterWrite, CLIENT, interrupted, MIB, openStorage, REMOTE_CLIENT } from "./context.ts";
import type { StorageRecipe } from "./fixture.ts";

const [url = "", name = "", recipe = "", pausePoint] = process.argv.slice(2);
const q = await connect(url, REMOTE_CLIENT);
const session = await q.session({ ttlMs: CLIENT.sessionTtlMs });

async function stall(): Promise<never> {
  console.log(String(session.id));
  // Exit when standard input closes, which happens if the test process dies without killing this child.
  await once(process.stdin.resume(), "end");
  process.exit(1);
}

const storage = afterWrite(openStorage(JSON.parse(recipe) as StorageRecipe), stall);
const contents = pausePoint === "while uploading" ? interrupted(Buffer.alloc(12 * MIB), stall) : "new";
await q.files(name, { storage, session }).put("a", contents);
