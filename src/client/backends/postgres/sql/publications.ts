/** Lets the schema work in a database with a publication `FOR ALL TABLES`, as change data capture creates. */
import type { Schema } from "./schema.ts";

export function replicaIdentities({ id: s }: Schema): string {
  return `
-- A published table without a primary key refuses updates.
ALTER TABLE ${s}.meta REPLICA IDENTITY FULL;
`;
}
