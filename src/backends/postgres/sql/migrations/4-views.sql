-- The index of task IDs and the view of tasks call these. Both are in ../views/.
GRANT EXECUTE ON FUNCTION
  @schema@.task_id_of_key,
  @schema@.inspect_is_record
TO PUBLIC;
