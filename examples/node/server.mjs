import { readFileSync } from 'node:fs'
import express from 'express'
import pg from 'pg'
import { Webhook } from 'standardwebhooks'

const webhook = new Webhook(readFileSync('jobs.secret', 'utf8').trim())
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL }).on('error', console.error)
await pool.query(`
  CREATE TABLE IF NOT EXISTS orders (id bigint PRIMARY KEY, receipt text);
  CREATE TABLE IF NOT EXISTS sessions (id text PRIMARY KEY, expires_at timestamptz NOT NULL);
  CREATE TABLE IF NOT EXISTS handled (id text PRIMARY KEY)`)

const jobs = {
  'jobs.receipt': (db, { order }) =>
    db.query('UPDATE orders SET receipt = $1 WHERE id = $2', [readFileSync('receipt.txt', 'utf8'), order]),
  'jobs.cleanup': (db, { due }) => db.query('DELETE FROM sessions WHERE expires_at < $1', [due]),
  'redrive.test': () => {}, // sent by `redrive destination test`
}

const app = express()
app.post('/jobs', express.raw({ type: '*/*', limit: '2mb' }), async (request, response) => {
  let job // { type, version, tenant, data }
  try {
    job = webhook.verify(request.body, request.headers)
  } catch {
    return response.sendStatus(401)
  }
  const db = await pool.connect()
  try {
    await db.query('BEGIN')
    const { rowCount } = await db.query(
      'INSERT INTO handled VALUES ($1) ON CONFLICT DO NOTHING', [request.get('webhook-id')])
    if (rowCount) await jobs[job.type](db, job.data, job.tenant)
    await db.query('COMMIT')
    response.sendStatus(204)
  } catch (error) {
    await db.query('ROLLBACK')
    throw error // Express responds with 500, so redrive retries
  } finally {
    db.release()
  }
})
app.listen(3000, '127.0.0.1')
