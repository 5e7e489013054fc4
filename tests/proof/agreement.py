"""Proves with Z3 that no two batches commit at one sequence number, for every n, with view changes and the fast path.

The proof is about the model in this file, not about the code. The model's steps have the names of the functions in
crates/protocol/src/agreement/rules. `Model` has the steps, `promises` and `protection` the invariant, and `obligations` the proof.

One sequence number is enough, because the rules treat each one separately. The others only decide when a replica changes its
view, and whether a gap in O gets the null request. The model allows every such choice.

A message that was sent stays available forever, and no step has to happen. That covers delay, loss, duplication and reordering.
A faulty replica takes no steps. Instead, every message in its name counts as sent, so it can equivocate and lie in any way.

The model leaves out checkpoints, watermarks, restarts, batch bodies, clients and changes of membership. Progress is not proven.
"""

import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import combinations, product
from types import SimpleNamespace as State

import z3
from z3 import And, ArithRef, BoolRef, BoolSort, ExprRef, Function, If, Implies, Not, Or, SortRef

TRUE = z3.BoolVal(True)
FALSE = z3.BoolVal(False)

# The proof knows nothing about the sizes of these sorts. A quorum and a majority are sets of exactly that many replicas.
Replica = z3.DeclareSort("Replica")
View = z3.DeclareSort("View")
Digest = z3.DeclareSort("Digest")
Quorum = z3.DeclareSort("Quorum")
Majority = z3.DeclareSort("Majority")

NEVER = z3.Const("never", View)  # The view of an absent certificate or vote. It is below all others.
FIRST = z3.Const("0", View)
NOTHING = z3.Const("nothing", Digest)  # O ends below this sequence number, so the primary may propose any batch.
NULL = z3.Const("null", Digest)
HAS_FAST_PATH = z3.Bool("has_fast_path")  # Left open, so that the proof covers both protocol versions.

faulty = Function("faulty", Replica, BoolSort())
is_primary = Function("is_primary", Replica, View, BoolSort())
below = Function("below", View, View, BoolSort())
in_quorum = Function("in_quorum", Replica, Quorum, BoolSort())
in_majority = Function("in_majority", Replica, Majority, BoolSort())

Lookup = Callable[..., ExprRef]
Claim = Callable[..., BoolRef]


def at_most(v: ExprRef, w: ExprRef) -> BoolRef:
    return Not(below(w, v))


@dataclass(frozen=True)
class Rules:
    """The parts of the rules that `WEAKENED` changes. The defaults are the real ones."""

    quorum: Callable[[ArithRef, ArithRef], ArithRef] = lambda n, f: (n + f + 2) / 2  # ceil((n + f + 1) / 2)
    majority: Callable[[ArithRef], ArithRef] = lambda quorum: quorum / 2 + 1  # `votes.get(quorum / 2)` in plan.rs
    candidate_wins: Callable[[ExprRef, ExprRef], BoolRef] = lambda w, u: below(u, w)
    trusts_highest_vote: bool = False
    keeps_reproposed_vote: bool = True

    def sizes(self, n: ArithRef) -> tuple[ArithRef, ArithRef, ArithRef]:
        """f, the quorum and the majority m. Z3's division of integers rounds down."""
        f = (n - 1) / 3
        quorum = self.quorum(n, f)
        return f, quorum, self.majority(quorum)


WEAKENED = {
    "the quorum is one smaller": Rules(quorum=lambda n, f: (n + f) / 2),
    "the majority is one smaller": Rules(majority=lambda quorum: quorum / 2),
    "the majority is one larger": Rules(majority=lambda quorum: quorum / 2 + 2),
    "the candidate always wins": Rules(candidate_wins=lambda w, u: TRUE),
    "the certificate always wins": Rules(candidate_wins=lambda w, u: u == NEVER),
    "the candidate wins if w >= u": Rules(candidate_wins=lambda w, u: at_most(u, w)),
    "w is the highest reported view": Rules(trusts_highest_vote=True),
    "entering a view drops every vote": Rules(keeps_reproposed_vote=False),
}


# What the correct replicas hold and have sent. Each field is a function, with the sorts of its arguments and its first value.
FIELDS = {
    "view": ([Replica], FIRST),
    "is_active": ([Replica], TRUE),
    "reproposed": ([Replica], NOTHING),  # What O holds in the view that was last entered.
    "certificate_view": ([Replica], NEVER),  # The highest prepared certificate.
    "certificate_digest": ([Replica], NOTHING),
    "vote_view": ([Replica], NEVER),  # The last PREPARE, unless it was dropped.
    "vote_digest": ([Replica], NOTHING),
    "accepted": ([Replica, View, Digest], FALSE),
    "pre_prepare": ([Replica, View, Digest], FALSE),
    "prepare": ([Replica, View, Digest], FALSE),
    "commit": ([Replica, View, Digest], FALSE),
    "reported_certificate": ([Replica, View, View, Digest], FALSE),  # The two entries of the one VIEW-CHANGE for a view.
    "reported_vote": ([Replica, View, View, Digest], FALSE),
    "new_view": ([Replica, View, Digest], FALSE),
    "committed": ([View, Digest], FALSE),  # Some correct replica may execute the batch.
}
START = State(**{name: lambda *_, first=first: first for name, (_, first) in FIELDS.items()})
ANY_STATE = State(**{name: Function(name, *sorts, first.sort()) for name, (sorts, first) in FIELDS.items()})


class Step:
    """One atomic step of a correct replica: its conditions, and the state after it. Nothing changes unless it is `taken`."""

    def __init__(self, state: State, replica: ExprRef, taken: BoolRef) -> None:
        self.after = State(**vars(state))
        self.taken = taken
        self.conditions = [Not(faulty(replica))]

    def require(self, *conditions: BoolRef) -> None:
        self.conditions.extend(conditions)

    def set(self, field: str, *key: ExprRef, to: ExprRef = TRUE) -> None:
        old = getattr(self.after, field)

        def new(*arguments: ExprRef) -> ExprRef:
            matches = [argument == part for argument, part in zip(arguments, key, strict=True)]
            return If(And(self.taken, *matches), to, old(*arguments))

        setattr(self.after, field, new)


class Model:
    """The protocol. A step gets the state s, a replica r, a view v and a digest d, and states what it requires of them."""

    def __init__(self, rules: Rules) -> None:
        self.rules = rules
        self.facts: list[BoolRef] = []

    def forall(self, sorts: list[SortRef], body: Claim) -> BoolRef:
        variables = [z3.FreshConst(sort) for sort in sorts]
        return z3.ForAll(variables, body(*variables))

    def exists(self, sorts: list[SortRef], body: Claim) -> BoolRef:
        return Not(self.forall(sorts, lambda *values: Not(body(*values))))

    def choose(self, sort: SortRef) -> ExprRef:
        return z3.FreshConst(sort)

    def choose_for_each_replica(self, sort: SortRef) -> Lookup:
        return z3.FreshFunction(Replica, sort)

    def signed_by_primary(self, sent: Lookup, v: ExprRef, d: ExprRef) -> BoolRef:
        primary = self.choose(Replica)
        return And(is_primary(primary, v), Or(faulty(primary), sent(primary, v, d)))

    def prepared(self, s: State, v: ExprRef, d: ExprRef) -> BoolRef:
        """A prepared certificate can be assembled: the primary's PRE-PREPARE, and PREPAREs of the rest of a quorum."""

        def does_its_part(r: ExprRef, q: ExprRef) -> BoolRef:
            as_primary = And(in_quorum(r, q), Or(faulty(r), s.pre_prepare(r, v, d)))
            as_backup = Implies(in_quorum(r, q), Or(faulty(r), s.prepare(r, v, d)))
            return If(is_primary(r, v), as_primary, as_backup)

        return self.exists([Quorum], lambda q: self.forall([Replica], lambda r: does_its_part(r, q)))

    def for_correct(self, holds: Claim) -> BoolRef:
        return self.forall([Replica], lambda r: Or(faulty(r), holds(r)))

    def some_quorum(self, holds: Claim) -> BoolRef:
        """`holds` is true of the correct members of some quorum."""
        return self.exists([Quorum], lambda q: self.for_correct(lambda r: Implies(in_quorum(r, q), holds(r))))

    def unanimous(self, holds: Claim) -> BoolRef:
        """The fast path is on, and `holds` is true of all correct replicas."""
        return And(HAS_FAST_PATH, self.for_correct(holds))

    def send_pre_prepare(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(v == s.view(r), s.is_active(r), is_primary(r, v), d != NOTHING)
        # `next_sequence` is above O, and above the primary's earlier proposals.
        step.require(s.reproposed(r) == NOTHING)
        step.require(self.forall([Digest], lambda other: Not(s.accepted(r, v, other))))
        step.set("pre_prepare", r, v, d)
        step.set("accepted", r, v, d)

    def accept_pre_prepare(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(v == s.view(r), s.is_active(r), d != NOTHING)
        step.require(self.signed_by_primary(s.pre_prepare, v, d))
        # `enter_view` parks the header from O, and the first header of a view is never replaced.
        step.require(Or(s.reproposed(r) == NOTHING, s.reproposed(r) == d))
        step.require(self.forall([Digest], lambda other: Not(s.accepted(r, v, other))))
        step.set("accepted", r, v, d)

    def send_prepare(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(v == s.view(r), s.accepted(r, v, d))
        step.require(Implies(is_primary(r, v), HAS_FAST_PATH))
        step.set("prepare", r, v, d)
        step.set("vote_view", r, to=v)
        step.set("vote_digest", r, to=d)

    def send_commit(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(v == s.view(r), s.accepted(r, v, d), self.prepared(s, v, d))
        step.set("commit", r, v, d)
        step.set("certificate_view", r, to=v)
        step.set("certificate_digest", r, to=d)

    def commit(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(self.some_quorum(lambda voter: s.commit(voter, v, d)))
        step.set("committed", v, d)

    def commit_fast(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        # r need not have accepted the batch, because `record_committed` also takes a peer's certificate.
        step.require(self.unanimous(lambda voter: s.prepare(voter, v, d)))
        step.set("committed", v, d)

    def send_view_change(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(below(s.view(r), v))
        step.set("reported_certificate", r, v, s.certificate_view(r), s.certificate_digest(r))
        step.set("reported_vote", r, v, If(HAS_FAST_PATH, s.vote_view(r), NEVER), s.vote_digest(r))
        step.set("view", r, to=v)
        step.set("is_active", r, to=FALSE)

    def send_new_view(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(v == s.view(r), Not(s.is_active(r)), is_primary(r, v))
        step.require(self.forall([Digest], lambda other: Not(s.new_view(r, v, other))))
        step.require(self.follows(s, v, d))
        step.set("new_view", r, v, d)
        step.set("pre_prepare", r, v, d, to=d != NOTHING)

    def new_view_durable(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(v == s.view(r), Not(s.is_active(r)), s.new_view(r, v, d))
        self.enter_view(step, s, r, v, d)

    def accept_new_view(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.require(Or(below(s.view(r), v), And(v == s.view(r), Not(s.is_active(r)))))
        step.require(Not(is_primary(r, v)), self.signed_by_primary(s.new_view, v, d))
        step.require(self.follows(s, v, d))
        self.enter_view(step, s, r, v, d)

    def enter_view(self, step: Step, s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> None:
        step.set("view", r, to=v)
        step.set("is_active", r)
        step.set("reproposed", r, to=d)
        self.drop_omitted_votes(step, s, r, d)

    def drop_omitted_votes(self, step: Step, s: State, r: ExprRef, d: ExprRef) -> None:
        is_kept = And(self.rules.keeps_reproposed_vote, HAS_FAST_PATH, s.vote_digest(r) == d)
        step.set("vote_view", r, to=If(is_kept, s.vote_view(r), NEVER))

    def follows(self, s: State, v: ExprRef, d: ExprRef) -> BoolRef:
        """Some valid V for view v puts d into O (R11, R12, R32). This is `NewViewPlan::of`."""
        senders = self.choose(Quorum)
        certificate_view = self.choose_for_each_replica(View)
        certificate_digest = self.choose_for_each_replica(Digest)
        vote_view = self.choose_for_each_replica(View)
        vote_digest = self.choose_for_each_replica(Digest)

        def all_senders(holds: Claim) -> BoolRef:
            return self.forall([Replica], lambda r: Implies(in_quorum(r, senders), holds(r)))

        def is_valid(r: ExprRef) -> BoolRef:
            # A faulty sender can hide its certificate, and report any vote of an earlier view.
            sent_certificate = s.reported_certificate(r, v, certificate_view(r), certificate_digest(r))
            sent_vote = s.reported_vote(r, v, vote_view(r), vote_digest(r))
            is_earlier = And(below(certificate_view(r), v), below(vote_view(r), v))
            is_valid_vote = Or(vote_view(r) == NEVER, And(HAS_FAST_PATH, vote_digest(r) != NOTHING))
            return And(Or(faulty(r), And(sent_certificate, sent_vote)), is_earlier, is_valid_vote)

        includes_primary = self.forall([Replica], lambda r: Implies(is_primary(r, v), in_quorum(r, senders)))
        conditions = [includes_primary, all_senders(is_valid)]

        # u is the view of the highest certificate, which nobody can forge. The lower ones have no effect.
        best = self.choose(Replica)
        u = certificate_view(best)
        conditions.append(And(in_quorum(best, senders), all_senders(lambda r: at_most(certificate_view(r), u))))
        conditions.append(Or(u == NEVER, self.prepared(s, u, certificate_digest(best))))

        def majority_agrees(holds: Claim) -> BoolRef:
            """A majority of V reports votes for one digest, and `holds` is true of each of its members."""

            def agree(r: ExprRef, other: ExprRef, m: ExprRef) -> BoolRef:
                are_members = And(in_majority(r, m), in_majority(other, m))
                return Implies(are_members, And(in_quorum(r, senders), vote_digest(r) == vote_digest(other), holds(r)))

            return self.exists([Majority], lambda m: self.forall([Replica, Replica], lambda r, other: agree(r, other, m)))

        # w is the m-th highest view of the candidate's votes: m of them reach it, and no m exceed it. NEVER means no candidate.
        candidate = self.choose(Digest)
        w = self.choose(View)
        conditions.append(Or(w == NEVER, majority_agrees(lambda r: And(vote_digest(r) == candidate, at_most(w, vote_view(r))))))
        conditions.append(Not(majority_agrees(lambda r: below(w, vote_view(r)))))
        has_candidate = w != NEVER

        if self.rules.trusts_highest_vote:
            top = self.choose(Replica)
            is_top = all_senders(lambda r: Implies(vote_digest(r) == candidate, at_most(vote_view(r), vote_view(top))))
            conditions.append(And(in_quorum(top, senders), vote_digest(top) == candidate, is_top))
            w = vote_view(top)

        # A gap gets the null request if a higher sequence number is proposed again, and otherwise nothing.
        without_candidate = If(u == NEVER, Or(d == NULL, d == NOTHING), d == certificate_digest(best))
        conditions.append(If(And(has_candidate, self.rules.candidate_wins(w, u)), d == candidate, without_candidate))
        return And(*conditions)


# In the order in which they happen in one view.
STEPS = [Model.send_view_change, Model.send_new_view, Model.new_view_durable, Model.accept_new_view]
STEPS += [Model.send_pre_prepare, Model.accept_pre_prepare, Model.send_prepare, Model.send_commit, Model.commit, Model.commit_fast]


def backs(s: State, r: ExprRef, v: ExprRef, d: ExprRef) -> BoolRef:
    """A primary signs the headers of O before it accepts them, and a certificate counts that signature."""
    return Or(s.accepted(r, v, d), s.pre_prepare(r, v, d))


def promises(model: Model, s: State) -> dict[str, BoolRef]:
    """The first half of the invariant: what each correct replica ensures on its own."""

    def always(holds: Claim, *more: SortRef) -> BoolRef:
        return model.forall([Replica, View, Digest, *more], holds)

    def has_entered(r: ExprRef, v: ExprRef) -> BoolRef:
        return Or(below(v, s.view(r)), And(v == s.view(r), s.is_active(r)))

    def remembers_proposal(r: ExprRef, v: ExprRef, d: ExprRef) -> BoolRef:
        return If(s.is_active(r), Or(s.reproposed(r) == d, s.accepted(r, v, d)), s.new_view(r, v, d))

    def reports_commit(r: ExprRef, v: ExprRef, d: ExprRef, later: ExprRef, u: ExprRef, e: ExprRef) -> BoolRef:
        return Implies(And(s.commit(r, v, d), below(v, later), s.reported_certificate(r, later, u, e)), at_most(v, u))

    return {
        "one proposal": And(
            always(lambda r, v, d, e: Implies(And(backs(s, r, v, d), backs(s, r, v, e)), d == e), Digest),
            always(lambda r, v, d, e: Implies(And(s.new_view(r, v, d), s.new_view(r, v, e)), d == e), Digest),
            always(lambda r, v, d: Implies(Or(s.prepare(r, v, d), s.commit(r, v, d)), s.accepted(r, v, d))),
            always(lambda r, v, d: Implies(backs(s, r, v, d), d != NOTHING)),
            always(lambda r, v, d: Implies(Or(s.pre_prepare(r, v, d), s.new_view(r, v, d)), is_primary(r, v))),
            always(lambda r, v, d: Implies(And(s.pre_prepare(r, v, d), v == s.view(r)), remembers_proposal(r, v, d))),
        ),
        "no way back": And(
            model.forall([Replica], lambda r: s.view(r) != NEVER),
            always(lambda r, v, d: Implies(s.accepted(r, v, d), And(v != NEVER, has_entered(r, v)))),
            always(lambda r, v, d: Implies(Or(s.pre_prepare(r, v, d), s.new_view(r, v, d)), at_most(v, s.view(r)))),
            always(lambda r, v, d, u: Implies(s.reported_certificate(r, v, u, d), at_most(v, s.view(r))), View),
            always(lambda r, v, d, w: Implies(s.reported_vote(r, v, w, d), at_most(v, s.view(r))), View),
        ),
        "certificates stay": And(
            always(lambda r, v, d: Implies(s.commit(r, v, d), at_most(v, s.certificate_view(r)))),
            always(reports_commit, View, View, Digest),
        ),
        "reported votes are real": And(
            model.forall([Replica], lambda r: Or(s.vote_view(r) == NEVER, s.prepare(r, s.vote_view(r), s.vote_digest(r)))),
            always(lambda r, v, d, w: Implies(s.reported_vote(r, v, w, d), Or(w == NEVER, s.prepare(r, w, d))), View),
        ),
    }


def protection(model: Model, s: State, v: ExprRef, d: ExprRef) -> dict[str, BoolRef]:
    """The second half of the invariant: what holds for the batch d in view v.

    v and d are arbitrary constants, so the proof covers all of them. Quantifiers in their place would make it undecidable.
    """
    # The batch may commit in v after later views have begun, so it is protected for as long as it still *may* commit:
    # each replica that it needs has voted for it, or has not left v.
    may_commit_fast = model.unanimous(lambda r: Or(s.prepare(r, v, d), at_most(s.view(r), v)))
    may_commit = Or(may_commit_fast, model.some_quorum(lambda r: Or(s.commit(r, v, d), at_most(s.view(r), v))))

    def keeps_vote(r: ExprRef, w: ExprRef, voted: ExprRef) -> BoolRef:
        return Implies(s.prepare(r, v, d), And(voted == d, at_most(v, w)))

    def reports_vote(r: ExprRef, later: ExprRef, w: ExprRef, voted: ExprRef) -> BoolRef:
        return Implies(And(below(v, later), s.reported_vote(r, later, w, voted)), keeps_vote(r, w, voted))

    def follows_batch(r: ExprRef, later: ExprRef, e: ExprRef) -> BoolRef:
        is_in_o = And(s.is_active(r), s.view(r) == later, s.reproposed(r) == e)
        return Implies(And(below(v, later), Or(is_in_o, s.new_view(r, later, e), backs(s, r, later, e))), e == d)

    votes_are_held = model.forall([Replica], lambda r: keeps_vote(r, s.vote_view(r), s.vote_digest(r)))
    votes_are_reported = model.forall([Replica, View, View, Digest], reports_vote)
    is_certified = Or(model.some_quorum(lambda r: s.commit(r, v, d)), model.unanimous(lambda r: s.prepare(r, v, d)))
    return {
        "commits are certified": And(
            Implies(model.exists([Replica], lambda r: s.commit(r, v, d)), model.prepared(s, v, d)),
            Implies(s.committed(v, d), is_certified),
        ),
        "votes stay": Implies(may_commit_fast, And(votes_are_held, votes_are_reported)),
        "commits survive": Implies(And(may_commit, d != NOTHING), model.forall([Replica, View, Digest], follows_batch)),
    }


def invariants(model: Model, s: State, v: ExprRef, d: ExprRef) -> dict[str, BoolRef]:
    return promises(model, s) | protection(model, s, v, d)


def definitions(model: Model) -> BoolRef:
    """Views are totally ordered, and a view has at most one primary."""
    return And(
        model.forall([View], lambda v: Not(below(v, v))),
        model.forall([View, View], lambda v, w: Or(below(v, w), v == w, below(w, v))),
        model.forall([View, View, View], lambda u, v, w: Implies(And(below(u, v), below(v, w)), below(u, w))),
        model.forall([View], lambda v: Or(v == NEVER, at_most(FIRST, v))),
        below(NEVER, FIRST),
        model.forall([Replica, Replica, View], lambda r, p, v: Implies(And(is_primary(r, v), is_primary(p, v)), r == p)),
        NULL != NOTHING,
    )


def counting_lemmas(model: Model, n: ArithRef) -> dict[str, tuple[BoolRef, BoolRef]]:
    """Each fact about sets that the proof uses, with the inequality from which it follows if at most f replicas are faulty."""
    f, quorum, majority = model.rules.sizes(n)
    forall, exists = model.forall, model.exists

    def includes_correct(is_member: Claim) -> BoolRef:
        return exists([Replica], lambda r: And(is_member(r), Not(faulty(r))))

    def is_correct_part(m: ExprRef, q: ExprRef) -> BoolRef:
        return forall([Replica], lambda r: Implies(in_majority(r, m), And(in_quorum(r, q), Not(faulty(r)))))

    shared = forall([Quorum, Quorum], lambda p, q: includes_correct(lambda r: And(in_quorum(r, p), in_quorum(r, q))))
    included = forall([Majority], lambda m: includes_correct(lambda r: in_majority(r, m)))
    enough = forall([Quorum], lambda q: exists([Majority], lambda m: is_correct_part(m, q)))
    return {
        "two quorums share a correct replica": (2 * quorum - n > f, shared),
        "a majority includes a correct replica": (majority > f, included),
        "a quorum includes a majority of correct replicas": (quorum - f >= majority, enough),
    }


def solve(*formulas: BoolRef) -> z3.CheckSatResult:
    context = z3.Context()  # Keeps each query independent of the earlier ones.
    solver = z3.Solver(ctx=context)
    solver.set(timeout=60_000)
    solver.add(And(*formulas).translate(context))
    return solver.check()


def obligations(model: Model) -> Iterator[tuple[str, z3.CheckSatResult]]:
    """The proof: each obligation, with the result of the search for a counterexample. Only `unsat` proves it."""
    assumptions = [definitions(model)]

    def refute(claim: BoolRef, *conditions: BoolRef) -> z3.CheckSatResult:
        return solve(*model.facts, *assumptions, *conditions, Not(claim))

    n = z3.Int("n")
    for name, (inequality, axiom) in counting_lemmas(model, n).items():
        result = refute(inequality, n >= 4)
        yield f"{name} for every n", result
        if result == z3.unsat:
            assumptions.append(axiom)
    f, quorum, majority = model.rules.sizes(n)
    yield "the majority equals quorum - f for every n, as R32 says", refute(majority == quorum - f, n >= 4)

    v, d = model.choose(View), model.choose(Digest)
    yield "the invariant holds at the start", refute(And(*invariants(model, START, v, d).values()))

    s = ANY_STATE
    assumptions.extend(invariants(model, s, v, d).values())
    for action in STEPS:
        r = model.choose(Replica)
        step = Step(s, r, TRUE)
        action(model, step, s, r, model.choose(View), model.choose(Digest))
        for name, invariant in invariants(model, step.after, v, d).items():
            yield f"{action.__name__} keeps '{name}'", refute(invariant, *step.conditions)

    w, e = model.choose(View), model.choose(Digest)
    assumptions.extend(protection(model, s, w, e).values())
    yield "the invariant implies 'one batch per view'", refute(d == e, model.prepared(s, v, d), model.prepared(s, v, e))
    yield "the invariant implies agreement", refute(d == e, s.committed(v, d), s.committed(w, e))


class FourReplicas(Model):
    """The same steps with n = 4, three views and real sets, where Z3 finds examples quickly. Replica 0 is faulty."""

    def __init__(self, rules: Rules) -> None:
        super().__init__(rules)
        self.replicas = z3.Consts("0 1 2 3", Replica)
        self.views = [FIRST, *z3.Consts("1 2", View)]
        self.elements = {Replica: self.replicas, View: [NEVER, *self.views], Digest: [NOTHING, NULL, *z3.Consts("A B", Digest)]}
        self.facts = [z3.Distinct(*elements) for elements in self.elements.values()]
        self.facts.extend(below(v, w) for v, w in combinations(self.elements[View], 2))
        for number, r in enumerate(self.replicas):
            self.facts.append(faulty(r) == (number == 0))
            self.facts.extend(is_primary(r, v) == (number == view) for view, v in enumerate(self.views))

        _, quorum, majority = rules.sizes(z3.IntVal(4))
        self.define_sets(Quorum, in_quorum, quorum)
        self.define_sets(Majority, in_majority, majority)
        self.facts.append(definitions(self))
        # An arbitrary state must hold only these views and digests.
        for name, (sorts, first) in FIELDS.items():
            if sorts == [Replica] and not z3.is_bool(first):
                self.facts.extend(getattr(ANY_STATE, name)(r) == self.choose(first.sort()) for r in self.replicas)

    def define_sets(self, sort: SortRef, contains: Claim, size: ArithRef) -> None:
        self.elements[sort] = []
        for members in combinations(self.replicas, z3.simplify(size).as_long()):
            name = z3.FreshConst(sort)
            self.elements[sort].append(name)
            self.facts.extend(contains(r, name) == (r in members) for r in self.replicas)

    def forall(self, sorts: list[SortRef], body: Claim) -> BoolRef:
        variables = [z3.FreshConst(sort) for sort in sorts]
        formula = body(*variables)
        for variable in variables:
            formula = And(*(z3.substitute(formula, (variable, element)) for element in self.elements[variable.sort()]))
        return formula

    def choose(self, sort: SortRef) -> ExprRef:
        value = super().choose(sort)
        self.facts.append(self.exists([sort], lambda element: value == element))
        return value

    def choose_for_each_replica(self, sort: SortRef) -> Lookup:
        function = super().choose_for_each_replica(sort)
        self.facts.extend(function(r) == self.choose(sort) for r in self.replicas)
        return function

    def run(self, without: Callable[..., None] | None = None) -> State:
        """The state at the end of an execution. View after view, Z3 decides for each step and replica whether it is taken."""
        s = START
        for v, action, r in product(self.views, STEPS, self.replicas[1:]):
            if action is without:
                continue
            step = Step(s, r, z3.FreshBool())
            action(self, step, s, r, v, self.choose(Digest))
            self.facts.append(Implies(step.taken, And(*step.conditions)))
            s = step.after
        return s

    def allows(self, *goals: BoolRef) -> bool:
        return bool(solve(*self.facts, *goals) == z3.sat)


def check_examples() -> Iterator[tuple[str, bool]]:
    """A model in which nothing can happen, or whose axioms contradict each other, would satisfy every invariant."""
    model = FourReplicas(Rules())
    first, second, third = model.views
    batch = z3.Const("A", Digest)
    yield "the axioms are true of real sets", model.allows(*(axiom for _, axiom in counting_lemmas(model, z3.IntVal(4)).values()))
    yield "the real rules meet every obligation", all(result == z3.unsat for _, result in obligations(model))

    s = model.run(without=Model.commit_fast)
    is_gap = And(s.new_view(model.replicas[1], second, NULL), model.for_correct(lambda r: Not(s.accepted(r, first, NULL))))
    is_new = model.for_correct(lambda r: Not(s.accepted(r, first, batch)))
    yield "a batch commits in three phases", model.allows(s.committed(first, batch))
    yield "a new batch commits after a view change", model.allows(s.committed(second, batch), is_new)
    yield "the null request fills a gap and commits", model.allows(s.committed(second, NULL), is_gap)

    s = model.run(without=Model.send_commit)
    yield "a batch commits on the fast path", model.allows(s.committed(first, batch))
    yield "it commits again two views later", model.allows(s.committed(first, batch), s.committed(third, batch))


def check_weakened(rules: Rules) -> Iterator[tuple[str, bool]]:
    """The proof must fail with a counterexample. An execution then shows that the fault is in the rules, not in the invariant."""
    failures = ((name, result) for name, result in obligations(FourReplicas(rules)) if result != z3.unsat)
    name, result = next(failures, ("any obligation", z3.unsat))
    yield f"there is a counterexample to: {name}", result == z3.sat

    model = FourReplicas(rules)
    s = model.run()
    d, e = model.choose(Digest), model.choose(Digest)
    commits = [s.committed(model.choose(View), digest) for digest in (d, e)]
    yield "an execution with n = 4 commits two different batches", model.allows(*commits, d != e)


def checks() -> Iterator[tuple[str, bool]]:
    for name, result in obligations(Model(Rules())):
        yield name if result == z3.unsat else f"{name} (the search for a counterexample gives '{result}')", result == z3.unsat
    for name, passed in check_examples():
        yield f"with n = 4, {name}", passed
    for change, rules in WEAKENED.items():
        for name, passed in check_weakened(rules):
            yield f"if {change}, {name}", passed


if __name__ == "__main__":
    for description, has_passed in checks():
        print(f"{'ok' if has_passed else 'FAILED':8}{description}", flush=True)
        if not has_passed:
            sys.exit(1)
