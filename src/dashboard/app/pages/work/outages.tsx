/** Says why workers have stopped claiming tasks. */
import type { ReactNode } from "react";
import type { WorkerOutage } from "../../../../index.ts";
import type { WorkerStatus } from "../../../server/routes/work-lists.ts";
import { href, Notice, Time } from "../../components/index.ts";
import { plural } from "./parts.tsx";

export function OutageReason({ code, message, since }: WorkerOutage): ReactNode {
  return (
    <div className="outage-reason">
      {message}{" "}
      <small className="muted">
        {code}, began <Time ms={since} />
      </small>
    </div>
  );
}

export function OutageNotice({ name, workers, outage }: WorkerStatus & { name: string }): ReactNode {
  if (outage === undefined) return null;
  const isTotal = outage.workers === workers;
  return (
    <Notice tone={isTotal ? "bad" : "warn"}>
      <strong>
        {isTotal
          ? `Every worker of "${name}" is unavailable.`
          : `"${name}" has ${plural(outage.workers, "unavailable worker")}.`}
      </strong>{" "}
      {isTotal ? "Work waits, without using attempts." : "The others take the work."}{" "}
      <a href={href("workers", { search: name })}>Show workers</a>
      <OutageReason {...outage.longest} />
    </Notice>
  );
}
