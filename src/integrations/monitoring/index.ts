/**
 * Prometheus metrics and health checks for a process that uses Quorate.
 *
 * @packageDocumentation
 */
export { createMonitor, type Monitor, type MonitorOptions } from "./monitor.ts";
