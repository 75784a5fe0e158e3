/** Runs a test of keys in virtual time. */
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { encrypted, encryptionReport } from "../../../src/integrations/encryption/index.ts";
import { logOf } from "../../../src/shared/arguments/warning.ts";
import { addClient } from "../../jobs/program.ts";
import { NEW } from "./sample-keys.ts";

export const TYPO = { id: NEW.id, secret: `3${NEW.secret.slice(1)}` };
export const using = (keys, options = {}) => ({ codec: encrypted({ keys, ...options }) });

/**
 * @param body gets `warnings`, those of all clients about secrets, and `against`, which returns why a step is not safe,
 * or "" if it is
 */
export function scenario(name: string, body): void {
  test(name, async () => {
    const world = new MemoryWorld();
    const warnings: string[] = [];
    const warn = ({ code }, message) => code === "QUORATE_ENCRYPTION_SECRET_DIFFERS" && warnings.push(message);
    const client = () => {
      const { q } = addClient(world);
      logOf(q.store.clock).attach({ warn, info: () => undefined, error: () => undefined });
      return q;
    };
    /** Runs `use` with a client that is closed afterwards. */
    const once = async (use) => {
      await using q = client();
      return await use(q);
    };
    const { q: admin, sleep } = addClient(world);
    const against = async (action, target) => {
      const { steps } = await encryptionReport(admin);
      const { safe, reasons } = steps.find((step) => step.action === action && step.target.startsWith(target));
      return safe ? "" : reasons.join("; ");
    };
    await world.runUntil(body({ client, once, admin, sleep, warnings, against }));
  });
}
