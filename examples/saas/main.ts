/**
 * Runs the jobs of `jobs.ts` on an embedded member, with seconds in place of minutes.
 *
 *     npm run example saas
 */
import { EventEmitter, once } from "node:events";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { start } from "quorate";
import { defineJobs, type Services } from "./jobs.ts";

const happened = new EventEmitter();
let isDown = true;
const services: Services = {
  async post({ endpoint, event }) {
    console.log(`POST ${endpoint} ${event}: ${isDown ? 500 : 200}`);
    happened.emit(event);
    return isDown ? 500 : 200;
  },
  async mail(to, text) {
    console.log(`mail to ${to}: ${text}`);
    happened.emit("mail");
  },
  page: async (text) => console.log(`alert: ${text}`),
};

await using directory = await mkdtempDisposable(join(tmpdir(), "quorate-saas-"));
await using q = await start({ dataDir: directory.path });
const jobs = defineJobs(q, services, {
  firstRetry: 100,
  digestWindow: 2_000,
  digestMaxWait: 10_000,
  reminderLead: 1_000,
});
jobs.start();

const endpoint = "https://acme.example/hook";
let mail = once(happened, "mail");
for (const event of ["order-1", "order-2", "order-3"]) await jobs.sendWebhook("acme.example", { endpoint, event });
await mail;
isDown = false;
await Promise.all([once(happened, "order-3"), jobs.enableEndpoint(endpoint)]);

mail = once(happened, "mail");
for (const event of ["a comment", "a like", "a follower"]) await jobs.notify("acme.example", "ada", event);
await mail;

mail = once(happened, "mail");
for (const inMs of [60_000, 2_000]) {
  const startsAt = new Date(Date.now() + inMs);
  console.log(`booking 7 is at ${startsAt.toISOString()}`);
  await jobs.book("acme.example", { id: "7", user: "ada", startsAt });
}
await mail;
