/**
 * Validation rules for the arguments of service discovery. Addresses and ports are checked further in `instance.ts`.
 */

import { converting, nested, type Rule, required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { MAX_WEIGHT } from "../../placement/placement.ts";
import type { InstanceChange, InstanceDescription, InstanceFilter } from "./instance.ts";

export const CHANGE: Spec<InstanceChange> = {
  weight: is.numeric(
    `a number above 0, at most ${MAX_WEIGHT}; to send an instance no calls, use drain()`,
    (n) => n > 0 && n <= MAX_WEIGHT,
  ),
  zone: is.string,
  tags: is.listOf(is.string),
  metadata: is.recordOf(is.string),
};

export const DESCRIPTION: Spec<InstanceDescription> = {
  service: required(is.nameOf("service")),
  id: is.nonEmptyText,
  address: required(is.nonEmptyText),
  port: required(is.safeInteger),
  ...CHANGE,
};

const STATES: readonly unknown[] = ["up", "down", "draining", "maintenance"];

export const stateFilter: Rule = converting(
  is.objectOr(is.listOf(is.oneOf(...STATES)), is.matching(/^all$/, '"all", or an array of states')),
  (value) => (STATES.includes(value) ? [value] : undefined),
);

export const FILTER: Spec<InstanceFilter> = {
  tags: CHANGE.tags,
  zone: CHANGE.zone,
  states: stateFilter,
};

/**
 * Validates the filter of a `Caller`. It has no `states` option, because a `Caller` uses only instances that are up.
 */
export const callerFilter: Rule = nested<Omit<InstanceFilter, "states">>({ tags: CHANGE.tags, zone: CHANGE.zone });

export const headerName: Rule = is.matching(/^[\w.-]+$/, 'a header name, such as "x-user-id"');

export const registry: Rule = is.objectWith("q.services", "caller", "watch");
