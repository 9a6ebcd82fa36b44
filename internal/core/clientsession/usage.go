package clientsession

// A Usage says what a program does with a hold that its client may keep for it (rule F4). Its lower
// bits are one of the constants below, and the rest counts how often the program has taken the hold
// up again. A client stores it in one atomic word and changes it by one method at a time. The goroutine
// that changes it to Gone has to release the hold.
type Usage uint64

const (
	InUse  Usage = iota // the program has locked it
	Wanted              // the same, and another client waits for it
	Idle                // the program has unlocked it, and the client keeps it
	Gone                // it is released or lost

	usageMask = 3
	usageStep = usageMask + 1
)

// State returns the constant without the count.
func (u Usage) State() Usage { return u & usageMask }

// InProgram reports whether the program has locked the hold.
func (u Usage) InProgram() bool { return u.State() == InUse || u.State() == Wanted }

// Reused reports whether the program has taken the hold up again at least once.
func (u Usage) Reused() bool { return u >= usageStep }

// TakeUp returns the usage after the program has locked an idle hold again. ok is false if the hold
// is not idle.
func (u Usage) TakeUp() (next Usage, ok bool) {
	if u.State() != Idle {
		return u, false
	}
	return u - Idle + InUse + usageStep, true
}

// PutDown returns the usage after the program has unlocked the hold. ok is false if the client must
// not keep it, because another client wants it.
func (u Usage) PutDown() (next Usage, ok bool) {
	if u.State() != InUse {
		return u, false
	}
	return u - InUse + Idle, true
}

// Want returns the usage after another client has begun to wait for the hold.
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

// End returns the usage after the hold was released or lost.
func (u Usage) End() Usage { return u - u.State() + Gone }
