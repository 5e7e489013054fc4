mod absence;
mod audit;
#[cfg(test)]
mod backup;
mod evidence;
mod idle;
mod liveness;
mod primaries;
mod requests;
mod scripted;
mod support;
