import type { MessageCapabilities } from "../../work/api/capabilities.ts";

export const KAFKA_CAPABILITIES: MessageCapabilities = Object.freeze({
  backend: "kafka",
  keyOrder: true,
  delays: false,
  priorities: false,
  deduplication: false,
  transactionalAck: false,
  liveSeek: true,
});
