/** The start of the overview: incidents, failed tasks, what could not be checked, and what explains a wait. */

import { type ReactNode, useState } from "react";
import type { Check } from "../../../incidents/checks.ts";
import type { Remark } from "../../../work/operations.ts";
import { current, href, Notice, Time } from "../components/index.ts";
import { usePolled } from "../live.ts";

const INTERVAL_MS = 5_000;
/** An incident takes three checks, and in an outage each waits 5 s for the store. */
const PENDING_INTERVAL_MS = 1_000;
const ROWS = 5;

export function Attention({ hasOtherProblem }: { hasOtherProblem: boolean }): ReactNode {
  const [wasPending, setWasPending] = useState(false);
  const intervalMs = wasPending ? PENDING_INTERVAL_MS : INTERVAL_MS;
  const live = usePolled<readonly Check[]>("getOverview", { attention: true }, intervalMs);
  const { data, error } = live;
  const checks = current(live) ?? [];
  const pending = checks.filter(({ findings }) =>
    findings.some(({ isRoutine, isIncident }) => !isRoutine && !isIncident),
  );
  if (wasPending !== pending.length > 0) setWasPending(!wasPending);
  const isClear =
    pending.length === 0 &&
    checks.every(({ findings, unknown }) => unknown === null && !findings.some(({ isIncident }) => isIncident));
  const readable = checks.filter(({ isDenied }) => !isDenied).map(({ name }) => name.toLowerCase());
  const isLoading = data === undefined && error === undefined;
  return (
    <section className="attention" aria-label="Needs attention" aria-busy={isLoading}>
      {checks.map((check) => (
        <Remarks
          key={check.name}
          tone="bad"
          check={check}
          remarks={check.findings.filter(({ isIncident }) => isIncident)}
        />
      ))}
      {checks.map((check) => (
        <Remarks key={check.name} tone="warn" check={check} remarks={check.notes.filter(isFailure)} />
      ))}
      <Unknown checks={checks} />
      {error && (
        <Notice tone="warn">
          <strong>Unknown.</strong> Could not check for incidents: {error.message}
        </Notice>
      )}
      {isLoading && <Notice tone="neutral">Checking for incidents…</Notice>}
      {pending.length > 0 && (
        <Notice tone="neutral">
          Checking whether a change lasts: <Links checks={pending} />
        </Notice>
      )}
      {readable.length > 0 && isClear && !hasOtherProblem && (
        <Notice tone={checks.some(({ notes }) => notes.some(isFailure)) ? "neutral" : "good"}>
          <strong>No incidents</strong> in {new Intl.ListFormat("en", { type: "disjunction" }).format(readable)}.
          {readable.length < checks.length && " What your role may not read is left out."}
        </Notice>
      )}
      {checks.map((check) => (
        <Remarks
          key={check.name}
          tone="neutral"
          check={check}
          remarks={check.notes.filter((note) => !isFailure(note))}
        />
      ))}
    </section>
  );
}

function isFailure({ kind }: Remark): boolean {
  return kind === "failed";
}

function Remarks({
  tone,
  check,
  remarks,
}: {
  tone: "bad" | "warn" | "neutral";
  check: Check;
  remarks: readonly (Remark & { readonly firstSeenAt?: number })[];
}): ReactNode {
  if (remarks.length === 0) return null;
  const rows = remarks
    .toSorted((a, b) => Number(a.kind === "running") - Number(b.kind === "running"))
    .map(({ subject, kind, problem, cause, remedy, params, lists, firstSeenAt }, at) => (
      <div key={`${at} ${subject}`} className="remark">
        <a href={href(check.page, params)}>{subject}</a> {problem}.{" "}
        {firstSeenAt !== undefined && (
          <span className="muted">
            First seen at {new Date(firstSeenAt).toTimeString().slice(0, 8)} (<Time ms={firstSeenAt} />
            ).
          </span>
        )}
        {cause && (
          <p className={kind === "failed" ? "short" : undefined} title={cause}>
            {kind === "failed" ? "Commonest reason" : "Cause"}: {cause}
          </p>
        )}
        {remedy && <p>Next step: {remedy}</p>}
        {lists && (
          <p className="row">
            {Object.entries(lists).map(([title, list]) => (
              <a key={title} href={href(check.page, list)}>
                {title}
              </a>
            ))}
          </p>
        )}
      </div>
    ));
  return (
    <Notice tone={tone}>
      {rows.slice(0, ROWS)}
      {rows.length > ROWS && (
        <details>
          <summary>{rows.length - ROWS} more</summary>
          {rows.slice(ROWS)}
        </details>
      )}
    </Notice>
  );
}

function Unknown({ checks }: { checks: readonly Check[] }): ReactNode {
  return [...new Set(checks.flatMap(({ unknown }) => unknown ?? []))].map((reason) => (
    <Notice key={reason} tone="warn">
      <strong>Unknown.</strong> <Links checks={checks.filter(({ unknown }) => unknown === reason)} />: {reason}
    </Notice>
  ));
}

function Links({ checks }: { checks: readonly Check[] }): ReactNode {
  return checks.map(({ name, page, params }, index) => (
    <span key={name}>
      {index > 0 && ", "}
      <a href={href(page, params)}>{name}</a>
    </span>
  ));
}
