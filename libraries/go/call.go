package pbft

const notMigrated = Refused("events and timers need a cluster that has migrated")

// Call is one operation of a client or a timer.
type Call struct {
	// Client is the caller's signing key in hexadecimal. Identify callers by Account, since keys change.
	Client string `json:"client"`
	// Account is the name of the caller's account. It is Client if no account lists the caller, and empty for a timer.
	Account string `json:"account"`
	// User is the user within that account, or empty if the caller is none.
	User string `json:"user"`
	// Timer is the name of the timer that makes this call, or empty if a client does.
	Timer string `json:"timer"`
	// Operation is the text that the client or the timer sent.
	Operation string `json:"operation"`
	// Version is the version of the service that the cluster runs.
	Version uint64 `json:"-"`

	// It is a pointer, so that a copy of the call has the same effects.
	context *context
}

// context holds what the calls of one message share.
type context struct {
	time uint64
	// It is nil if the cluster has not migrated.
	accounts []string
	isRead   bool
	// Whether the current call has asked for the time.
	askedTime bool
	// The position of the current call in the message.
	position int
	effects  []effect
	failures []failure
}

type effectKind int

const (
	emitted effectKind = iota
	scheduled
	cancelled
)

// effect is an event with its topic and text, or a change of a timer with its name and operation.
type effect struct {
	kind       effectKind
	call       int
	name, text string
	time       uint64
}

// needsOrdering is the panic that ends a read which has asked for the time.
type needsOrdering struct{}

// Time returns the agreed time in microseconds since 1970. A call that uses it cannot be answered as a read:
// Time then panics, and the library refuses the call.
func (c *Call) Time() uint64 {
	if c.context.isRead {
		c.context.askedTime = true
		panic(needsOrdering{})
	}
	return c.context.time
}

// Accounts returns the sorted names of the cluster's accounts that have a key.
func (c *Call) Accounts() []string {
	return append([]string(nil), c.context.accounts...)
}

// Emit adds an event to the feed, if this call succeeds.
func (c *Call) Emit(topic, text string) {
	c.context.add(effect{kind: emitted, name: topic, text: text})
}

// Schedule makes the cluster call operation once, not before time. It replaces any timer with that name.
func (c *Call) Schedule(name string, time uint64, operation string) {
	c.context.add(effect{kind: scheduled, name: name, text: operation, time: time})
}

// Cancel removes a timer, if it exists.
func (c *Call) Cancel(name string) {
	c.context.add(effect{kind: cancelled, name: name})
}

func (c *context) add(added effect) {
	checkText(added.name)
	checkText(added.text)
	if c.accounts == nil {
		panic(notMigrated)
	}
	added.call = c.position
	c.effects = append(c.effects, added)
}
