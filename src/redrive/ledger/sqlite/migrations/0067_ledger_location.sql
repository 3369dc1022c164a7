-- Where the ledger lives: its file's inode number and creation time. The migrator fills them in.

ALTER TABLE ledger ADD COLUMN location TEXT;
ALTER TABLE ledger ADD COLUMN location_birth TEXT;
