/** The worker that languages.soak.test.ts kills. */

import { connect } from "../../../src/index.ts";
import { httpHandler } from "../../../src/integrations/http/index.ts";

const { endpoint, serviceUrl, secrets, typeUrl } = JSON.parse(process.argv[2]);
const q = await connect(endpoint, { sessionTtlMs: 4_000 });
const attempts = 12;
const handler = httpHandler(serviceUrl, { secrets, callback: { url: typeUrl, timeoutMs: 8_000 } });
await q.tasks.define("words", handler, { attempts, retry: { baseMs: 50 } }).start({ concurrency: 16 }).ended;
