"""redrive with 1,000 slots."""

from benchmarks.peers import child
from benchmarks.support.noop_jobs import enqueue_rate
from redrive import JobSpec, Redrive
from redrive.worker.settings import WorkerSettings


def main(role: str, url: str, count: int) -> None:
    count_job = child.job_counter(count)
    with Redrive(url, worker=WorkerSettings(slots=1000)) as app:

        @app.handler("noop")
        async def noop(context: object, payload: object) -> None:
            count_job()

        if role == "enqueue":
            app.init()
            print(enqueue_rate(app, (JobSpec("noop", {"n": n}, key=n) for n in range(count))))
        else:
            app.run()


if __name__ == "__main__":
    main(*child.start())
