//! The names that earlier releases gave to renamed methods. Programs may still use them.

use verdict::Step;

use crate::record::Recorder;

#[doc(hidden)]
impl Recorder {
    pub fn took(&mut self, step: Step) {
        self.record_step(step)
    }

    pub fn took_before(&mut self, step: Step) {
        self.record_step_before(step)
    }

    pub fn last_matters(&mut self) {
        self.mark_last_as_state_change()
    }
}
