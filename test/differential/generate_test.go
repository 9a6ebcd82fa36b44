package differential

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
)

// The generators choose each step from what has happened so far, because Go ends the process if an unlocked mutex is unlocked.

func pick[T, E any](p *program[T], from ...E) E { return from[p.random.IntN(len(from))] }

// generate runs random steps on two kinds of objects, and then lets all calls return.
func (p *program[T]) generate() {
	all := []func(){p.mutexStep, p.rwStep, p.groupStep, p.onceStep, p.condStep, p.mapStep, p.chanStep, p.selectStep}
	kinds := []func(){pick(p, all...), pick(p, all...)}
	for range 1 + p.random.IntN(maxSteps) {
		pick(p, kinds...)()
	}
	p.openGate()
	for p.unlock("mutex") || p.unlock("rw") || p.unlock("cond") {
	}
	if p.waiting("cond.Wait") > 0 {
		p.do("cond.Broadcast", func(o *objects[T]) { o.cond.Broadcast() })
	}
	if p.counter > 0 {
		p.add(-p.counter)
	}
	for i := 0; i < len(p.capacities) && p.waiting("") > 0; i++ {
		p.do(fmt.Sprint("chan.Close ", i), func(o *objects[T]) { o.chans[i].Close() })
	}
}

// lock runs a call that holds an object if it returns true.
func (p *program[T]) lock(object, method string, lock func(*objects[T]) bool, unlock func(*objects[T])) {
	s := p.call(object+"."+method, func(o *objects[T]) []any { return []any{lock(o)} })
	s.holds, s.unlock = object, unlock
}

func (p *program[T]) holders(object string) []*step[T] {
	return slices.DeleteFunc(slices.Clone(p.steps), func(s *step[T]) bool {
		return s.holds != object || !reflect.DeepEqual(p.ours.outcome(s.number).results, []any{true})
	})
}

// unlock ends one hold of an object, and reports whether there was one.
func (p *program[T]) unlock(object string) bool {
	holders := p.holders(object)
	if len(holders) == 0 {
		return false
	}
	s := pick(p, holders...)
	s.holds = ""
	p.callAt(s.process, fmt.Sprint(object, ".Unlock of step ", s.number), func(o *objects[T]) []any { s.unlock(o); return nil }) // sameHandle
	return true
}

func (p *program[T]) mutexStep() {
	unlock := func(o *objects[T]) { o.mutex.Unlock() }
	switch n := p.random.IntN(5); {
	case n < 2 && p.unlock("mutex"):
	case n < 4:
		p.lock("mutex", "Lock", func(o *objects[T]) bool { o.mutex.Lock(); return true }, unlock)
	default:
		p.lock("mutex", "TryLock", func(o *objects[T]) bool { return o.mutex.TryLock() }, unlock)
	}
}

func (p *program[T]) rwStep() {
	unlock, rUnlock := func(o *objects[T]) { o.rw.Unlock() }, func(o *objects[T]) { o.rw.RUnlock() }
	writers := p.waiting("rw.Lock")
	if slices.ContainsFunc(p.holders("rw"), func(s *step[T]) bool { return s.name == "rw.Lock" || s.name == "rw.TryLock" }) {
		writers++
	}
	switch n := p.random.IntN(10); {
	case n < 4 && p.unlock("rw"):
	case n < 6 && writers < 2: // servedInOrder: Go lets this reader overtake the second writer
		p.lock("rw", "RLock", func(o *objects[T]) bool { o.rw.RLock(); return true }, rUnlock)
	case n < 8:
		p.lock("rw", "Lock", func(o *objects[T]) bool { o.rw.Lock(); return true }, unlock)
	case n == 8:
		p.lock("rw", "TryLock", func(o *objects[T]) bool { return o.rw.TryLock() }, unlock)
	default:
		p.lock("rw", "TryRLock", func(o *objects[T]) bool { return o.rw.TryRLock() }, rUnlock)
	}
}

func (p *program[T]) groupStep() {
	switch n, delta := p.random.IntN(10), p.random.IntN(5)-2; {
	case n == 0:
		p.openGate()
	case n == 1:
		p.hasTasks = !p.gateOpen
		p.do("group.Go", func(o *objects[T]) { o.group.Go(func() { <-o.gate }) })
	case n < 5 || p.hasTasks && p.counter+delta < 0: // the Done of a task would end the process
		p.do("group.Wait", func(o *objects[T]) { o.group.Wait() })
	default:
		p.add(delta)
	}
}

func (p *program[T]) add(delta int) {
	if p.counter+delta >= 0 {
		p.counter += delta
	}
	p.do(fmt.Sprint("group.Add ", delta), func(o *objects[T]) { o.group.Add(delta) })
}

func (p *program[T]) openGate() {
	if !p.gateOpen {
		p.gateOpen, p.hasTasks = true, false
		p.do("gate.Open", func(o *objects[T]) { close(o.gate) })
	}
}

func (p *program[T]) onceStep() {
	end := "returns"
	if len(p.processes) == 1 { // failureInHandle
		end = pick(p, "returns", "panics", "exits")
	}
	switch p.random.IntN(5) {
	case 0:
		p.openGate()
	case 1, 2:
		p.call("once.Value", func(o *objects[T]) []any { return []any{o.onceValue()} })
	default:
		p.call("once.Do "+end, func(o *objects[T]) (ran []any) {
			o.once.Do(func() {
				<-o.gate
				switch ran = []any{"ran"}; end {
				case "panics":
					panic("boom")
				case "exits":
					runtime.Goexit()
				}
			})
			return ran
		})
	}
}

// computeOnce is the function of onceValue.
func (p *program[T]) computeOnce(o *objects[T]) T {
	if <-o.gate; p.oncePanics {
		panic("boom")
	}
	if _, isError := any(p.onceResult.sent).(error); isError { // failureInHandle, so it is not encoded
		return p.onceResult.sent
	}
	return o.value(p.onceResult)
}

// condStep keeps the lock only after TryLock, so the order in which woken waiters get it does not matter.
func (p *program[T]) condStep() {
	locked := func(name string, f func(cond)) {
		p.do(name, func(o *objects[T]) {
			o.condLock.Lock()
			defer o.condLock.Unlock()
			f(o.cond)
		})
	}
	switch n := p.random.IntN(10); {
	case n < 2 && p.unlock("cond"):
	case n < 5:
		locked("cond.Wait", cond.Wait)
	case n == 5:
		locked("cond.Signal under the lock", cond.Signal)
	case n == 6:
		locked("cond.Broadcast under the lock", cond.Broadcast)
	case n == 7:
		p.do("cond.Signal", func(o *objects[T]) { o.cond.Signal() })
	case n == 8:
		p.do("cond.Broadcast", func(o *objects[T]) { o.cond.Broadcast() })
	default:
		p.lock("cond", "TryLock", func(o *objects[T]) bool { return o.condLock.TryLock() }, func(o *objects[T]) { o.condLock.Unlock() })
	}
}

func pair[T any](v T, ok bool) []any { return []any{v, ok} }

func (p *program[T]) mapStep() {
	key, a, b := pick(p, "", "a", "\xff"), pick(p, p.samples...), pick(p, p.samples...)
	method := pick(p, "Load", "Store", "Store", "LoadOrStore", "LoadAndDelete", "Delete", "Swap", "Range", "Clear")
	if p.equalByValue {
		method = pick(p, method, method, method, "CompareAndSwap", "CompareAndDelete")
	}
	p.call(fmt.Sprintf("map.%s %q, %+v, %+v", method, key, a.sent, b.sent), func(o *objects[T]) []any {
		switch m := o.entries; method {
		case "Load":
			return pair(m.Load(key))
		case "Store":
			m.Store(key, o.value(a))
		case "LoadOrStore":
			v, loaded := m.LoadOrStore(key, o.value(a))
			if !loaded {
				return []any{reflect.DeepEqual(v, o.value(a))}
			}
			return pair(v, loaded)
		case "LoadAndDelete":
			return pair(m.LoadAndDelete(key))
		case "Delete":
			m.Delete(key)
		case "Swap":
			return pair(m.Swap(key, o.value(a)))
		case "CompareAndSwap":
			return []any{m.CompareAndSwap(key, o.value(a), o.value(b))}
		case "CompareAndDelete":
			return []any{m.CompareAndDelete(key, o.value(a))}
		case "Range":
			all := map[string]T{}
			m.Range(func(k string, v T) bool { all[k] = v; return true })
			return []any{all}
		case "Clear":
			m.Clear()
		}
		return nil
	})
}

func (p *program[T]) chanStep() {
	i, v := p.random.IntN(len(p.capacities)), pick(p, p.samples...)
	method := pick(p, "Send", "Send", "Send", "Recv", "Recv", "TrySend", "TryRecv", pick(p, "Len", "Close"))
	p.call(fmt.Sprintf("chan.%s %d, %+v", method, i, v.sent), func(o *objects[T]) []any {
		switch c := o.chans[i]; method {
		case "Send":
			c.Send(o.value(v))
		case "TrySend":
			return []any{c.TrySend(o.value(v))}
		case "Recv":
			return pair(c.Recv())
		case "TryRecv":
			return pair(c.TryRecv())
		case "Len":
			return []any{c.Len(), c.Cap()}
		case "Close":
			c.Close()
		}
		return nil
	})
}

func (p *program[T]) selectStep() {
	if p.random.IntN(2) == 0 {
		p.chanStep()
		return
	}
	s, name := &selection[T]{hasDefault: p.random.IntN(3) == 0}, "select"
	for range p.capacities {
		send := pick(p, nil, new(pick(p, p.samples...)))
		s.sends, name = append(s.sends, send), fmt.Sprintf("%s send=%v", name, send)
	}
	step := p.call(fmt.Sprint(name, " default=", s.hasDefault), func(o *objects[T]) []any {
		chosen, v, ok := o.choose(s)
		return []any{chosen, v, ok}
	})
	s.atOnce = p.ours.outcome(step.number).end != blocked
}
