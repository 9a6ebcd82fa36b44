package clientsession

// A Usage tracks how a program is using a delegated hold (rule F4). The low bits contain one of the
// constants below, and the remaining bits count how many times the program has relocked the hold. The
// client stores a Usage in a single atomic word, and each method computes one state transition. The
// goroutine that changes the state to Gone must release the hold.
type Usage uint64

const (
	InUse  Usage = iota // locked by the program
	Wanted              // locked by the program, and another client is waiting
	Idle                // unlocked by the program, but still held by the client
	Gone                // released or lost

	usageMask = 3
	usageStep = usageMask + 1
)

// State returns the usage without its relock count.
func (u Usage) State() Usage { return u & usageMask }

// InProgram reports whether the program has locked the hold.
func (u Usage) InProgram() bool { return u.State() == InUse || u.State() == Wanted }

// Reused reports whether the program has relocked the hold at least once.
func (u Usage) Reused() bool { return u >= usageStep }

// TakeUp returns the new usage when the program relocks an idle hold. It returns false if the hold is
// not idle.
func (u Usage) TakeUp() (next Usage, ok bool) {
	if u.State() != Idle {
		return u, false
	}
	return u - Idle + InUse + usageStep, true
}

// PutDown returns the new usage when the program unlocks the hold. It returns false if the client
// cannot keep the hold because another client is waiting.
func (u Usage) PutDown() (next Usage, ok bool) {
	if u.State() != InUse {
		return u, false
	}
	return u - InUse + Idle, true
}

// Want returns the new usage when another client starts waiting for the lock.
func (u Usage) Want() Usage {
	switch u.State() {
	case InUse:
		return u - InUse + Wanted
	case Idle:
		return u - Idle + Gone
	default:
		return u
	}
}

// End returns the new usage when the hold is released or lost.
func (u Usage) End() Usage { return u - u.State() + Gone }
