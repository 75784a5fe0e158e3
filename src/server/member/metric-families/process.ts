/**
 * Metrics for the resource usage of the process. Those that are read from `/proc` have no samples on systems without
 * it.
 */
import { readdirSync, readFileSync } from "node:fs";
import type { Metrics } from "../../../shared/metrics/metrics.ts";

export function addProcessMetrics(metrics: Metrics): void {
  metrics.gauge(
    "process_start_time_seconds",
    "Process start time in Unix seconds.",
    () => performance.timeOrigin / 1000,
  );
  metrics.gauge("process_resident_memory_bytes", "Resident set size in bytes.", () => process.memoryUsage.rss());
  metrics.gauge("nodejs_heap_size_used_bytes", "Used JavaScript heap in bytes.", () => process.memoryUsage().heapUsed);
  metrics.gauge(
    "quorate_heap_limit_bytes",
    "Limit of the JavaScript heap in bytes.",
    () => process.getBuiltinModule("node:v8").getHeapStatistics().heap_size_limit,
  );
  metrics.total("process_cpu_seconds_total", "User and system CPU time in seconds.", () => {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1e6;
  });

  const fromProc = (name: string, help: string, read: () => number): void =>
    metrics.collected(name.endsWith("_total") ? "counter" : "gauge", name, help, () => {
      try {
        return [[{}, read()]];
      } catch {
        return [];
      }
    });
  for (const name of ["process_open_fds", "os_fd_used"]) {
    fromProc(name, "Number of open file descriptors.", () => readdirSync("/proc/self/fd").length);
  }
  for (const name of ["process_max_fds", "os_fd_limit"]) {
    fromProc(name, "Limit on open file descriptors.", () => field("limits", "Max open files"));
  }
  fromProc("process_virtual_memory_bytes", "Address space in bytes.", () => field("status", "VmSize:") * 1024);
  fromProc("process_virtual_memory_max_bytes", "Address space limit in bytes.", () =>
    field("limits", "Max address space"),
  );
  fromProc("process_network_receive_bytes_total", "Bytes received by the network namespace.", () =>
    ipStatistic("InOctets"),
  );
  fromProc("process_network_transmit_bytes_total", "Bytes sent by the network namespace.", () =>
    ipStatistic("OutOctets"),
  );
}

/** Returns the whitespace-separated fields after `prefix`, for each line of the file that starts with it. */
function rows(file: string, prefix: string): string[][] {
  const lines = readFileSync(`/proc/self/${file}`, "utf8").split("\n");
  return lines.filter((line) => line.startsWith(prefix)).map((line) => line.slice(prefix.length).trim().split(/\s+/));
}

function field(file: string, name: string): number {
  const value = rows(file, name)[0]?.[0];
  return value === "unlimited" ? Number.POSITIVE_INFINITY : Number(value);
}

function ipStatistic(name: string): number {
  const [names = [], values = []] = rows("net/netstat", "IpExt:");
  return Number(values[names.indexOf(name)]);
}
