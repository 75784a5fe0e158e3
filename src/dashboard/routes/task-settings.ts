/** Defines the route of a task type's stored settings. */
import { type SettingsView, viewSettings } from "../../client/work/tasks/listing/settings-view.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type Query, query } from "../route.ts";

export const getTaskSettings: Query<{ type: string }, SettingsView> = query(
  { type: required(is.text) },
  ({ type }, { q, call }) => viewSettings(q.tasks.type(type).childType.typeContext, call),
);
