//! Tests of workers that run on their own thread, and of workers that the caller runs manually.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use super::manual::ManualWorker;
use super::threads::Worker;
use super::{Runnable, Scheduler, Stopped};

/// A task with a number, and a counter that is incremented when the task is dropped.
#[derive(Debug)]
struct Task(u32, Arc<AtomicUsize>);

impl Drop for Task {
    fn drop(&mut self) {
        self.1.fetch_add(1, Ordering::SeqCst);
    }
}

/// A worker's task handler that tells the test when it starts a task, and then blocks until the test lets it
/// continue.
struct Runner {
    started: Sender<u32>,
    resume: Receiver<()>,
}

impl Runnable for Runner {
    type Task = Task;

    fn run(&mut self, tasks: Vec<Task>) {
        let [task] = &tasks[..] else { panic!("{tasks:?}") };
        self.started.send(task.0).expect("the test listens");
        assert!(task.0 < 100, "as planned");
        // The test may have finished already.
        let _ = self.resume.recv();
    }
}

/// A worker's task handler that receives its tasks in batches of up to three.
struct BatchRunner {
    started: Sender<Vec<u32>>,
    resume: Receiver<()>,
}

impl Runnable for BatchRunner {
    type Task = u32;

    const BATCH_MAX: usize = 3;

    fn run(&mut self, tasks: Vec<u32>) {
        self.started.send(tasks).expect("the test listens");
        let _ = self.resume.recv();
    }
}

struct Fixture {
    runner: Runner,
    started: Receiver<u32>,
    resume: Sender<()>,
    dropped: Arc<AtomicUsize>,
}

fn fixture() -> Fixture {
    let ((started_sender, started), (resume, resume_receiver)) = (channel(), channel());
    let runner = Runner { started: started_sender, resume: resume_receiver };
    Fixture { runner, started, resume, dropped: Arc::new(AtomicUsize::new(0)) }
}

fn schedule(scheduler: &Scheduler<Task>, numbers: impl IntoIterator<Item = u32>, dropped: &Arc<AtomicUsize>) {
    for number in numbers {
        scheduler.schedule(Task(number, dropped.clone())).expect("the worker runs");
    }
}

#[test]
fn a_thread_runs_tasks_in_order() {
    let Fixture { runner, started, resume, dropped } = fixture();
    let (worker, scheduler) = Worker::start("test", runner).unwrap();
    schedule(&scheduler, 0..50, &dropped);
    for number in 0..50 {
        assert_eq!(started.recv(), Ok(number));
        resume.send(()).unwrap();
    }
    worker.stop();
    assert_eq!(dropped.load(Ordering::SeqCst), 50);
}

#[test]
fn queued_tasks_are_batched_in_order_up_to_the_batch_limit() {
    let ((started_sender, started), (resume, resume_receiver)) = (channel(), channel());
    let batch_runner = || BatchRunner { started: started_sender.clone(), resume: channel().1 };
    let mut manual = ManualWorker::new(batch_runner());
    let (worker, threaded) =
        Worker::start("test", BatchRunner { started: started_sender.clone(), resume: resume_receiver })
            .unwrap();
    threaded.schedule(0).unwrap();
    assert_eq!(started.recv(), Ok(vec![0]), "nothing is waited for");
    for number in 1..=4 {
        threaded.schedule(number).unwrap();
        manual.scheduler().schedule(number).unwrap();
    }
    for expected in [vec![1, 2, 3], vec![4]] {
        resume.send(()).unwrap();
        assert_eq!(started.recv(), Ok(expected.clone()));
        assert!(manual.run_batch());
        assert_eq!(started.recv(), Ok(expected));
    }
    assert!(!manual.run_batch());
    resume.send(()).unwrap();
    worker.stop();
}

#[test]
fn stop_finishes_the_running_task_and_drops_queued_tasks() {
    let Fixture { runner, started, resume, dropped } = fixture();
    let (worker, scheduler) = Worker::start("test", runner).unwrap();
    schedule(&scheduler, 0..3, &dropped);
    assert_eq!(started.recv(), Ok(0));
    // The stop has begun once new tasks are rejected. Only then may the first task finish.
    let (helper_scheduler, count) = (scheduler.clone(), dropped.clone());
    let helper = std::thread::Builder::new().spawn(move || {
        let mut rejected = 0;
        while rejected == 0 {
            rejected += usize::from(helper_scheduler.schedule(Task(9, count.clone())).is_err());
            std::thread::yield_now();
        }
        resume.send(()).unwrap();
    });
    worker.stop();
    helper.unwrap().join().unwrap();
    assert_eq!(started.try_iter().count(), 0, "no other task was begun");
    assert!(dropped.load(Ordering::SeqCst) >= 4);
    let Stopped(task) = scheduler.schedule(Task(7, dropped.clone())).unwrap_err();
    assert_eq!(task.0, 7);
}

#[test]
fn dropping_a_worker_stops_it() {
    let Fixture { runner, started, dropped, .. } = fixture();
    let (worker, scheduler) = Worker::start("test", runner).unwrap();
    drop(worker);
    assert!(scheduler.schedule(Task(1, dropped)).is_err());
    assert!(started.recv().is_err(), "the runner is gone");
}

#[test]
fn worker_panic_propagates_to_the_caller_of_stop() {
    let Fixture { runner, started, dropped, .. } = fixture();
    let (worker, scheduler) = Worker::start("test", runner).unwrap();
    schedule(&scheduler, [100], &dropped);
    assert_eq!(started.recv(), Ok(100));
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| worker.stop())).unwrap_err();
    assert_eq!(panic.downcast_ref(), Some(&"as planned"));
}

#[test]
fn manual_worker_runs_one_task_per_call() {
    let Fixture { runner, started, resume, dropped } = fixture();
    let mut worker = ManualWorker::new(runner);
    let scheduler = worker.scheduler();
    assert!(!worker.run_batch());
    schedule(&scheduler, 1..=3, &dropped);
    assert_eq!(worker.pending(), 3);
    for number in 1..=2 {
        resume.send(()).unwrap();
        assert!(worker.run_batch());
        assert_eq!(started.try_recv(), Ok(number));
    }
    assert_eq!((worker.pending(), dropped.load(Ordering::SeqCst)), (1, 2));
    drop(worker);
    assert_eq!(dropped.load(Ordering::SeqCst), 3, "the task that waited is dropped");
    assert!(scheduler.schedule(Task(4, dropped)).is_err());
}
