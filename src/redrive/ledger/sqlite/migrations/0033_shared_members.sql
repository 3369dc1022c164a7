-- Members that cancelling their batch leaves running.

-- 1 if the job was also requested outside any batch, and otherwise null.
ALTER TABLE batch_member ADD COLUMN is_shared INTEGER;
