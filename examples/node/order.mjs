import pg from 'pg'

const order = Number(process.argv[2])
const db = new pg.Client(process.env.DATABASE_URL)
await db.connect()
try {
  await db.query('BEGIN')
  await db.query('INSERT INTO orders (id) VALUES ($1) ON CONFLICT DO NOTHING', [order])
  const { rows: [{ decided }] } = await db.query(
    `SELECT decided FROM redrive.publish('jobs.receipt', $1, event_id => $2, tenant => 'acme', destination => 'jobs')`,
    [JSON.stringify({ order }), JSON.stringify(['receipt', order])])
  if (!['created', 'duplicate'].includes(decided)) throw new Error(`not published: ${decided}`)
  await db.query('COMMIT')
  console.log(decided)
} finally {
  await db.end() // rolls back an unfinished transaction
}
