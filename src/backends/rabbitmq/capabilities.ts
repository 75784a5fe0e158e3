import type { MessageCapabilities } from "../../work/api/capabilities.ts";

export const RABBITMQ_CAPABILITIES: MessageCapabilities = Object.freeze({
  backend: "rabbitmq",
  keyOrder: false,
  delays: true,
  priorities: false,
  deduplication: false,
  transactionalAck: false,
  liveSeek: false,
});
