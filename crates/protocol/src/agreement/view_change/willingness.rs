//! Whether a replica wants to be the primary (R10).

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Willingness {
    #[default]
    Leads,
    Declines,
    /// It has resigned, and no other replica has kept the office since. It leads if its turn comes again, so that the views stop
    /// changing even if all replicas decline.
    HasResigned,
}

impl Willingness {
    pub fn forget_resignation(&mut self) {
        if *self == Self::HasResigned {
            *self = Self::Declines;
        }
    }
}
