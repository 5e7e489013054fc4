//! Tests of whole maps, with tiny sizes unless they say otherwise.

mod bounds;
mod faults;
mod fixture;
mod results;
mod separating;
mod state;
