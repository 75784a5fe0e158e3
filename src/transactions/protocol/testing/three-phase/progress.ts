/** Checks the liveness properties of three-phase commit by running a single process alone in each network partition. */
import { recordedOutcome } from "../../three-phase/record.ts";
import { abandon, type Run, receive, recover, retry } from "../../three-phase/run.ts";
import { participantIds } from "../model.ts";
import type { Fault } from "../properties.ts";
import { execute, type Site } from "./site.ts";

/** The participants that a process can reach, by name. */
type Partition = ReadonlyMap<string, Site>;

/** A run that needs more steps than this without any contention is considered livelocked. */
const MAX_STEPS = 200;

/** Checks that a new recovery run makes progress from this state, as if all other processes had crashed. */
export function checkRecovery(sites: readonly Site[]): Fault | null {
  for (const partition of partitionsOf(sites)) {
    for (const [foundAt, { record }] of partition) {
      const options = { id: "new", participants: record?.participants ?? [], createdAt: 0, foundAt, expired: false };
      const after = runAlone(recover(options), partition);
      const where = `recovery from ${foundAt} that reaches ${[...partition.keys()].join(", ")}`;
      if (partition.size > sites.length / 2) {
        if (!hasFinished(after)) return ["a majority finishes", `${where} leaves a branch prepared`];
      } else if ([...partition.values()].every(isUndecided) && after.run.phase !== "electing") {
        return ["a minority waits", `${where} is ${after.run.phase}`];
      }
      if (partition.size < sites.length) continue;
      const cleaned = runAlone(recover({ ...options, expired: true }), partition);
      if (cleaned.sites.get(foundAt)?.record !== null) return ["records are deleted", `${where} leaves its record`];
    }
  }
  return null;
}

/** Checks that a run in progress reaches a decision with any majority. */
export function checkContinuation(sites: readonly Site[], run: Run): Fault | null {
  if (hasDecided(run) || run.participants.length === 0) return null;
  for (const partition of partitionsOf(sites)) {
    if (partition.size <= sites.length / 2 || hasFinished(runAlone(abandon(run), partition))) continue;
    return ["a majority finishes", `${run.id} does not finish with ${[...partition.keys()].join(", ")}`];
  }
  return null;
}

/** Returns true if the run has reached a decision, so that its proposal cannot change. */
export function hasDecided({ phase }: Run): boolean {
  return phase === "finishing" || phase === "deleting" || phase === "done";
}

function hasFinished({ run, sites }: { run: Run; sites: Partition }): boolean {
  return hasDecided(run) && run.recipients.every((name) => sites.get(name)?.branch !== "prepared");
}

function isUndecided({ record }: Site): boolean {
  return record !== null && record.state !== "fenced" && recordedOutcome(record) === null;
}

function partitionsOf(sites: readonly Site[]): Partition[] {
  const entries = participantIds(sites.length).map((name, at) => [name, sites[at] as Site] as const);
  return Array.from({ length: 2 ** sites.length }, (_, bits) => new Map(entries.filter((_, at) => (bits >> at) & 1)));
}

function runAlone(start: Run, partition: Partition): { run: Run; sites: Partition } {
  const sites = new Map(partition);
  let run = retry(start);
  for (let step = 0; step < MAX_STEPS; step++) {
    const request = run.pending.find(({ to }) => sites.has(to));
    if (request === undefined) break;
    const [site, reply] = execute(sites.get(request.to) as Site, request, "yes");
    sites.set(request.to, site);
    run = retry(receive(run, request, reply));
  }
  return { run, sites };
}
