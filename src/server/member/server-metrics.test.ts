import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterView } from "./cluster-view.ts";
import type { Call } from "./grpc-listener.ts";
import { readyChecks } from "./health-checks.ts";
import { createServerMetrics, type ServerMetrics } from "./server-metrics.ts";
import { type Harness, withServer } from "./testing/harness.ts";

function metricsOf({ replica, clock }: Harness, level?: "extensive"): ServerMetrics {
  return createServerMetrics({ replica, clock, view: new ClusterView(replica) }, () => 0, level);
}

const callFrom = (version: string): Call => ({ metadata: () => version }) as unknown as Call;

test("call latency is reported in seconds, and per-method histograms exist only with extensive metrics", () =>
  withServer(async (harness) => {
    const metrics = metricsOf(harness, "extensive");
    const meter = metrics.meter("/etcdserverpb.KV/Put", "unary");
    meter.handled(0, meter.started(callFrom("3.7")) - 250);
    assert.match(metrics.text(), /^grpc_server_handling_seconds_sum\{grpc_method="Put".*\} 0\.25$/m);
    assert.match(metrics.text(), /^etcd_server_request_duration_seconds_sum\{success="true",type="Put"\} 0\.25$/m);
    assert.doesNotMatch(metricsOf(harness).text(), /grpc_server_handling_seconds/);
  }));

test("the client_api_version label has a bounded number of values, and further versions count as unknown", () =>
  withServer(async (harness) => {
    const metrics = metricsOf(harness);
    const meter = metrics.meter("/etcdserverpb.KV/Put", "unary");
    for (let minor = 0; minor < 100; minor++) meter.started(callFrom(`3.${minor}`));
    assert.equal(metrics.text().match(/client_api_version=/g)?.length, 33);
    assert.match(metrics.text(), /client_api_version="unknown",type="unary"\} 68$/m);
  }));

test("readiness fails without waiting for the read when the leader is lost or absent", () =>
  withServer(async ({ replica }) => {
    replica.linearize = () => {};
    const check = readyChecks({ replica, view: new ClusterView(replica) }).find(
      ({ name }) => name === "linearizable_read",
    );
    const inFlight = check?.run();
    replica.setStatus({ leader: 0n });
    assert.equal(await inFlight, "etcdserver: leader changed");
    assert.equal(await check?.run(), "etcdserver: no leader");
  }));
