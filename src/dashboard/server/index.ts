/**
 * The web dashboard, as a request handler for Express, Fastify, `node:http` and the Fetch API.
 *
 * @packageDocumentation
 */

export type { EncryptionKey } from "../../integrations/encryption/index.ts";
export { createDashboard, type Dashboard, type DashboardOptions } from "./handler.ts";
