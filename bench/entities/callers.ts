/** A calling process. It takes each step that comparison.ts sends, and responds with the result. */
import { connectStore, entityCounters, peerCounters } from "./counters.ts";
import { isStore, type Subject } from "./plan.ts";
import { Steps } from "./steps.ts";

const { subject, urls } = JSON.parse(process.argv[2] ?? "") as { subject: Subject; urls: string[] };

process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
const q = isStore(subject) ? await connectStore(subject, urls) : undefined;
const steps = new Steps(q === undefined ? await peerCounters(urls) : entityCounters(q), q);
process.on("message", ({ step, argument }: { step: keyof Steps; argument: never }) => {
  void Promise.resolve(steps[step](argument)).then((result) => process.send?.({ result }));
});
process.send?.({});
