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
    go: Receiver<()>,
}

impl Runnable for Runner {
    type Task = Task;

    fn run(&mut self, tasks: Vec<Task>) {
        let [task] = &tasks[..] else { panic!("{tasks:?}") };
        self.started.send(task.0).expect("the test listens");
        assert!(task.0 < 100, "as planned");
        // The test may have finished already.
        let _ = self.go.recv();
    }
}

/// A worker's task handler that receives its tasks in batches of up to three.
struct Gatherer {
    started: Sender<Vec<u32>>,
    go: Receiver<()>,
}

impl Runnable for Gatherer {
    type Task = u32;

    const BATCH_MAX: usize = 3;

    fn run(&mut self, tasks: Vec<u32>) {
        self.started.send(tasks).expect("the test listens");
        let _ = self.go.recv();
    }
}

struct Bench {
    runner: Runner,
    started: Receiver<u32>,
    go: Sender<()>,
    dropped: Arc<AtomicUsize>,
}

fn bench() -> Bench {
    let ((started_sender, started), (go, go_receiver)) = (channel(), channel());
    let runner = Runner { started: started_sender, go: go_receiver };
    Bench { runner, started, go, dropped: Arc::new(AtomicUsize::new(0)) }
}

fn schedule(scheduler: &Scheduler<Task>, numbers: impl IntoIterator<Item = u32>, dropped: &Arc<AtomicUsize>) {
    for number in numbers {
        scheduler.schedule(Task(number, dropped.clone())).expect("the worker runs");
    }
}

#[test]
fn a_thread_runs_tasks_in_order() {
    let Bench { runner, started, go, dropped } = bench();
    let (worker, scheduler) = Worker::start("test", runner).unwrap();
    schedule(&scheduler, 0..50, &dropped);
    for number in 0..50 {
        assert_eq!(started.recv(), Ok(number));
        go.send(()).unwrap();
    }
    worker.stop();
    assert_eq!(dropped.load(Ordering::SeqCst), 50);
}

#[test]
fn tasks_that_wait_are_taken_together_in_order_and_no_more_than_the_runner_takes() {
    let ((started_sender, started), (go, go_receiver)) = (channel(), channel());
    let gatherer = || Gatherer { started: started_sender.clone(), go: channel().1 };
    let mut manual = ManualWorker::new(gatherer());
    let (worker, threaded) =
        Worker::start("test", Gatherer { started: started_sender.clone(), go: go_receiver }).unwrap();
    threaded.schedule(0).unwrap();
    assert_eq!(started.recv(), Ok(vec![0]), "nothing is waited for");
    for number in 1..=4 {
        threaded.schedule(number).unwrap();
        manual.scheduler().schedule(number).unwrap();
    }
    for expected in [vec![1, 2, 3], vec![4]] {
        go.send(()).unwrap();
        assert_eq!(started.recv(), Ok(expected.clone()));
        assert!(manual.run_batch());
        assert_eq!(started.recv(), Ok(expected));
    }
    assert!(!manual.run_batch());
    go.send(()).unwrap();
    worker.stop();
}

#[test]
fn stopping_finishes_the_task_under_way_and_drops_the_rest() {
    let Bench { runner, started, go, dropped } = bench();
    let (worker, scheduler) = Worker::start("test", runner).unwrap();
    schedule(&scheduler, 0..3, &dropped);
    assert_eq!(started.recv(), Ok(0));
    // The stop has begun once new tasks are rejected. Only then may the first task finish.
    let (other, count) = (scheduler.clone(), dropped.clone());
    let helper = std::thread::Builder::new().spawn(move || {
        let mut refused = 0;
        while refused == 0 {
            refused += usize::from(other.schedule(Task(9, count.clone())).is_err());
            std::thread::yield_now();
        }
        go.send(()).unwrap();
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
    let Bench { runner, started, dropped, .. } = bench();
    let (worker, scheduler) = Worker::start("test", runner).unwrap();
    drop(worker);
    assert!(scheduler.schedule(Task(1, dropped)).is_err());
    assert!(started.recv().is_err(), "the runner is gone");
}

#[test]
fn a_panic_goes_on_in_whoever_stops_the_worker() {
    let Bench { runner, started, dropped, .. } = bench();
    let (worker, scheduler) = Worker::start("test", runner).unwrap();
    schedule(&scheduler, [100], &dropped);
    assert_eq!(started.recv(), Ok(100));
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| worker.stop())).unwrap_err();
    assert_eq!(panic.downcast_ref(), Some(&"as planned"));
}

#[test]
fn a_manual_worker_runs_one_task_when_told() {
    let Bench { runner, started, go, dropped } = bench();
    let mut worker = ManualWorker::new(runner);
    let scheduler = worker.scheduler();
    assert!(!worker.run_batch());
    schedule(&scheduler, 1..=3, &dropped);
    assert_eq!(worker.pending(), 3);
    for number in 1..=2 {
        go.send(()).unwrap();
        assert!(worker.run_batch());
        assert_eq!(started.try_recv(), Ok(number));
    }
    assert_eq!((worker.pending(), dropped.load(Ordering::SeqCst)), (1, 2));
    drop(worker);
    assert_eq!(dropped.load(Ordering::SeqCst), 3, "the task that waited is dropped");
    assert!(scheduler.schedule(Task(4, dropped)).is_err());
}
