//! The work around leaving a view and entering the next (R10-R13). `liveness::pacemaker` decides when.

mod collect;
mod enter_view;
mod leave_view;
mod new_view;
mod wishes;
