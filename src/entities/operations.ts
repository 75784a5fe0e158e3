/**
 * An operator's views and actions, for the CLI and the dashboard. None needs a type's definition, classes or keys.
 * The library's entry points must not import this file.
 */

export { describeEntity } from "./core/errors.ts";
export { checkEntities, withoutEntityTasks } from "./operations/incidents.ts";
export { type EntityMessages, type MessageView, readMessages } from "./operations/messages.ts";
export {
  type AlarmView,
  type EntityView,
  eraseStored,
  listEntities,
  readEntity,
  watchEntity,
} from "./operations/records.ts";
export { type EntityTypeRow, entityTypeRow, isEntityType, listEntityTypes } from "./operations/types.ts";
