/** Checks for services without a healthy instance, and for partitions that nobody serves. */

import type { Ownership } from "../client/coordination/partitions/ownership.ts";
import { causeOf, type Finding, GRACE_MS, type Result } from "../work/operations.ts";
import type { CheckContext } from "./context.ts";
import { surveyPartitions } from "./readable.ts";
import { MAX_SERVICE_KEYS, surveyServices } from "./service-survey.ts";

export async function checkServices(context: CheckContext): Promise<Result> {
  const { services, isTruncated } = await surveyServices(context);
  const findings = [...services].flatMap(([name, instances]): Finding[] => {
    // Draining and maintenance are deliberate.
    const down = instances.filter(({ state }) => state === "down");
    if (down.length === 0 || instances.some(({ state }) => state === "up")) return [];
    return [
      {
        subject: `Service ${name}`,
        problem: `has no healthy instance (${down.length} down)`,
        cause: causeOf(down.find(({ reason }) => reason !== "")?.reason ?? "its instances have given no reason"),
        remedy: "Fix what the health checks report, or start another instance.",
        params: { name },
        graceMs: GRACE_MS,
      },
    ];
  });
  return { findings, unknown: isTruncated ? `only the first ${MAX_SERVICE_KEYS} keys were read` : null };
}

export async function checkPartitions(context: CheckContext): Promise<Result> {
  const { sets, isTruncated } = await surveyPartitions(context);
  const findings = sets.flatMap((set): Finding[] => {
    const { name, unowned, failures } = set;
    const parts = [...(unowned > 0 ? [ofUnowned(set)] : []), ...(failures.size > 0 ? [ofFailing(set)] : [])];
    if (parts.length === 0) return [];
    return [
      {
        subject: `Partition set ${name}`,
        problem: parts.map(({ problem }) => problem).join(", and "),
        cause: parts.map(({ cause }) => cause).join("; "),
        remedy: parts.map(({ remedy }) => remedy).join(" "),
        variant: `${unowned > 0} ${failures.size > 0}`,
        params: { name },
        graceMs: GRACE_MS,
      },
    ];
  });
  return { findings, unknown: isTruncated ? `only the first ${sets.length} sets were read` : null };
}

type Description = Readonly<Record<"problem" | "cause" | "remedy", string>>;

function ofUnowned({ count, unowned, members }: Ownership): Description {
  const problem = `has no owner for ${unowned} of ${count} partitions`;
  if (members === 0)
    return { problem, cause: "no process is running own()", remedy: "Start a process that calls own()." };
  return {
    problem,
    cause: "the processes that run own() have not taken them",
    remedy: "Look for a process that is frozen or disconnected, and restart it.",
  };
}

function ofFailing({ count, failures }: Ownership): Description {
  const [partition, failure] = failures.entries().find(([, { error }]) => error !== "") ?? [];
  return {
    problem: `has a failing handler for ${failures.size} of ${count} partitions`,
    cause: failure ? `partition ${partition}: ${failure.error}` : "the owner's log has the handler's error",
    remedy: "Fix the handler's error, or stop its process so that the others take its partitions.",
  };
}
