export * from "./cluster.ts";
export * from "./entities.ts";
export * from "./keys.ts";
export * from "./locks.ts";
export { cancelSaga, retrySaga } from "./saga-repairs.ts";
export * from "./services.ts";
export * from "./transactions.ts";
