import { readFileSync } from 'node:fs'
import { createHandler, once } from '@redrive/node'
import express from 'express'
import pg from 'pg'

const { DATABASE_URL, JOBS_SECRET, HOST = '127.0.0.1', PORT = 3000 } = process.env
const pool = new pg.Pool({ connectionString: DATABASE_URL }).on('error', (error) => console.error(error.message))
await pool.query(`
  CREATE TABLE IF NOT EXISTS orders (id bigint PRIMARY KEY, receipt text);
  CREATE TABLE IF NOT EXISTS redrive_handled (id text PRIMARY KEY, handled_at timestamptz NOT NULL DEFAULT now())`)

const handler = createHandler({
  secret: JOBS_SECRET,
  jobs: {
    'jobs.receipt': once(pool, async (job, db) => {
      const receipt = readFileSync('receipt.txt', 'utf8')
      await db.query('UPDATE orders SET receipt = $1 WHERE id = $2', [receipt, job.data.order])
    }),
    'jobs.cleanup': () => pool.query("DELETE FROM redrive_handled WHERE handled_at < now() - interval '1 year'"),
  },
})
express().post('/jobs', handler.express).listen(PORT, HOST) // mount it before express.json()
