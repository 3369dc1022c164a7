import { Publisher } from '@redrive/node'
import pg from 'pg'

const jobs = new Publisher({ destination: 'jobs' })
const order = Number(process.argv[2])
const db = new pg.Client(process.env.DATABASE_URL)
await db.connect()
try {
  await db.query('BEGIN')
  await db.query('INSERT INTO orders (id) VALUES ($1) ON CONFLICT DO NOTHING', [order])
  const { decided } = await jobs.publish(db, 'jobs.receipt', { order }, { tenant: 'acme', key: ['receipt', order] })
  await db.query('COMMIT')
  console.log(decided)
} finally {
  await db.end() // rolls back an unfinished transaction
}
