/** A model participant of three-phase commit: the production record machine, and a branch that follows `Participant`. */
import type { Outcome } from "../../machine.ts";
import { nextRecord, type ThreePhaseRecord } from "../../three-phase/record.ts";
import type { Operation, Reply } from "../../three-phase/run.ts";
import type { Vote } from "../../two-phase/contract.ts";

/** The state of one participant. A crash loses only a `working` branch, which is equivalent to voting no. */
export interface Site {
  readonly record: ThreePhaseRecord | null;
  readonly branch: "working" | "prepared" | "readOnly" | Outcome;
}

const BRANCH_AFTER = { yes: "prepared", no: "aborted", readOnly: "readOnly" } as const;

/** Executes a request atomically. If the request prepares a working branch, the participant votes `vote`. */
export function execute(site: Site, operation: Operation, vote: Vote): readonly [Site, Reply] {
  switch (operation.type) {
    case "prepare": {
      const branch = site.branch === "working" ? BRANCH_AFTER[vote] : site.branch;
      return [{ ...site, branch }, branch !== "aborted"];
    }
    case "inspect":
      return [site, site.branch === "prepared"];
    case "finish":
      // As in PostgreSQL, an early abort does not prevent a later prepare.
      return [site.branch === "prepared" ? { ...site, branch: operation.outcome } : site, true];
    case "delete":
      return [{ ...site, record: null }, true];
    default: {
      const record = nextRecord(site.record, operation);
      return [{ ...site, record }, record];
    }
  }
}
