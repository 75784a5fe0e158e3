// The tables of metrics, from the client's instruments and from what a member exports.
import {
  ALARM_LATENESS,
  CALL_TIME,
  CALLBACK_TIME,
  ENTITY_CALL_TIME,
  ENTITY_WAIT,
  ENTITY_WRITE_CALLS,
  KEY_WAIT,
  LOCK_WAIT,
  OBSERVED,
  OWNER_WAIT,
  QUEUE_TIME,
  RUN_TIME,
} from "../../src/client/telemetry/instruments.ts";
import { prometheusName } from "../../src/integrations/monitoring/exposition.ts";
import { STEP_TIME } from "../../src/integrations/monitoring/step-durations.ts";
import { ClusterView } from "../../src/server/member/cluster-view.ts";
import { createServerMetrics } from "../../src/server/member/server-metrics.ts";
import { withServer } from "../../src/server/member/testing/harness.ts";
import { code, table } from "./markdown.mjs";

/** The prefixes by which a member's metrics are grouped. Any other metric is grouped by its first word. */
const PREFIX = /^(etcd_(network_snapshot|debugging_mvcc|[a-z]+)|grpc_server|[a-z]+)_/;

const byText = (a, b) => a.localeCompare(b, "en");

function clientTable() {
  const timings = [LOCK_WAIT, CALL_TIME, OWNER_WAIT, KEY_WAIT, CALLBACK_TIME, QUEUE_TIME, RUN_TIME, STEP_TIME];
  timings.push(ENTITY_CALL_TIME, ENTITY_WAIT, ENTITY_WRITE_CALLS, ALARM_LATENESS);
  const histograms = timings.map((each) => [each.name, { unit: "s", ...each, type: "histogram" }]);
  const rows = [...Object.entries(OBSERVED), ...histograms]
    .sort(([a], [b]) => byText(a, b))
    .map(([name, { type, unit, description }]) => [
      code(prometheusName(name, type, unit)),
      name === STEP_TIME.name ? "none" : code(name),
      type,
      description,
    ]);
  return table(["Prometheus name", "OpenTelemetry name", "Type", "Meaning"], rows);
}

async function memberTable() {
  let names;
  await withServer(async ({ replica, clock }) => {
    const metrics = createServerMetrics({ replica, clock, view: new ClusterView(replica) }, () => 0, "extensive");
    names = metrics.text().match(/(?<=^# TYPE )\w+/gm);
  });
  const groups = Map.groupBy(names.sort(byText), (name) => PREFIX.exec(name)[0]);
  const rowOf = ([prefix, group]) => [code(prefix), group.map((name) => code(name.slice(prefix.length))).join(", ")];
  return table(["Prefix", "Names"], [...groups].map(rowOf));
}

export async function metricTables() {
  return new Map([
    ["Available metrics", clientTable()],
    ["Metrics of members", await memberTable()],
  ]);
}
