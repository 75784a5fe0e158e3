-- An insert schedules "stamp_relay" for the commit, and its row is deleted at once. A trigger on the inbox itself would
-- need a lock on that table, which waits for users' transactions.
CREATE UNLOGGED TABLE @schema@.relay_order (
  inbox_row tid NOT NULL,
  CONSTRAINT needs_insert_on_inbox CHECK (has_table_privilege($name$@schema@.inbox$name$::regclass, 'INSERT'))
) WITH (vacuum_truncate = false);
CREATE TRIGGER clear AFTER INSERT ON @schema@.relay_order FOR EACH ROW EXECUTE FUNCTION @schema@.stamp_relay();
CREATE CONSTRAINT TRIGGER stamp AFTER INSERT ON @schema@.relay_order DEFERRABLE INITIALLY DEFERRED
  FOR EACH ROW EXECUTE FUNCTION @schema@.stamp_relay();
ALTER TABLE @schema@.relay_order ENABLE ALWAYS TRIGGER clear, ENABLE ALWAYS TRIGGER stamp;

-- With the constraint above, this admits exactly the roles that may insert into the inbox, now or later.
GRANT INSERT ON @schema@.relay_order TO PUBLIC;
