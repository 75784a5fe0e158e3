import { encrypted } from "../../../src/integrations/encryption/index.ts";

export const OLD = { id: "old", secret: "1a".repeat(32) };
export const NEW = { id: "new", secret: "2b".repeat(32) };
export const oldCodec = encrypted({ keys: [OLD] });
export const rotatedCodec = encrypted({ keys: [NEW, OLD] });
