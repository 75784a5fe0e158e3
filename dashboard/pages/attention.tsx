/** The start of the overview: incidents, and what could not be checked. */
import type { ReactNode } from "react";
import type { Check, Finding } from "../../src/dashboard/routes/attention.ts";
import { href, Notice, Time, useSamples } from "../components/index.ts";
import { isIncident } from "../incidents.ts";
import { usePolled } from "../live.ts";

const INTERVAL_MS = 5_000;
const ROWS = 5;

export function Attention({ hasOtherProblem }: { hasOtherProblem: boolean }): ReactNode {
  const { data, error } = usePolled<readonly Check[]>("getOverview", { attention: true }, INTERVAL_MS);
  const current = error === undefined ? data : undefined;
  const samples = useSamples(current);
  const checks = (current ?? []).map((check) => ({
    ...check,
    incidents: check.findings.filter((finding) => isIncident(check.name, finding, samples)),
  }));
  const pending = checks.filter(({ findings, incidents }) =>
    findings.some((finding) => finding.isRoutine !== true && !incidents.includes(finding)),
  );
  const isClear =
    pending.length === 0 && checks.every(({ incidents, unknown }) => incidents.length === 0 && unknown === null);
  const isLoading = current === undefined && error === undefined;
  return (
    <section className="attention" aria-label="Needs attention" aria-busy={isLoading}>
      {checks.map((check) => (
        <Incidents key={check.name} check={check} incidents={check.incidents} />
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
      {current && isClear && !hasOtherProblem && (
        <Notice tone="good">
          <strong>No incidents</strong> in members, transactions, sagas, services, partitions or steps.
        </Notice>
      )}
    </section>
  );
}

function Incidents({ check, incidents }: { check: Check; incidents: readonly Finding[] }): ReactNode {
  if (incidents.length === 0) return null;
  return (
    <Notice tone="bad">
      {incidents.slice(0, ROWS).map(({ subject, problem, params, firstSeenAt }) => (
        <div key={subject}>
          <a href={href(check.page, params)}>{subject}</a> {problem}.{" "}
          {firstSeenAt !== undefined && (
            <span className="muted">
              First seen at {new Date(firstSeenAt).toTimeString().slice(0, 8)} (<Time ms={firstSeenAt} />
              ).
            </span>
          )}
        </div>
      ))}
      {incidents.length > ROWS && <a href={href(check.page, check.params)}>{incidents.length - ROWS} more</a>}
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
