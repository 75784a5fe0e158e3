/** The activities of service discovery. */
import type { Instance } from "../../../../src/index.ts";
import { type Actor, patienceOf, sleep } from "./actor.ts";
import { SERVICE } from "./roles.ts";

const DRAIN_MS = 150;

function listed(instances: readonly Instance[]): string {
  return `[${instances.map(({ id, metadata }) => `${id} of ${metadata.label}`).join(" ")}]`;
}

export async function register({ app, process, activity, report }: Actor): Promise<void> {
  const { label, name: id, port = 1, forMs = 0, drains } = activity;
  const { services } = process.q;
  const { instances } = app.journal;
  const instance = { service: SERVICE, id, address: "10.0.0.1", port, metadata: { label: `${label}` } };
  const former = instances.get(id);
  const what = former?.port === port && former.process !== process ? "register at its holder's address" : "register";
  const registering = report.timed(what, () => services.register(instance, patienceOf(process, activity)));
  await report.result(what, async () => {
    await registering;
    return instances.get(id)?.mayHaveEnded() === false ? "ok beside its holder" : "ok";
  });
  const registration = await registering.catch(() => null);
  if (registration === null) return;
  let isReleasing = false;
  const holder = { port, process, mayHaveEnded: () => isReleasing || process.isDisturbed };
  instances.set(id, holder);
  await report.result("instances", async () => listed(await services.instances(SERVICE)));
  await sleep(process, forMs);
  if (drains) {
    await report.result("drain", () => report.timed("drain", () => registration.drain()));
    await sleep(process, DRAIN_MS);
  }
  isReleasing = true;
  await report.timed("release", () => registration.release());
  if (instances.get(id) === holder) instances.delete(id);
}

export async function watch({ process, report }: Actor): Promise<void> {
  for await (const { instances } of process.q.services.watch(SERVICE)) report.append("lists", listed(instances));
}
