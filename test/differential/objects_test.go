package differential

import (
	"context"
	"reflect"
	"slices"
	"sync"

	"coordd.dev/client"
)

// objects are what one process of a program uses. With the standard library, all processes share the same ones.
type objects[T any] struct {
	mutex, condLock locker
	rw              rwLocker
	group           waitGroup
	once            interface{ Do(f func()) }
	onceValue       func() T
	cond            cond
	entries         entries[T]
	chans           []channel[T]

	// choose executes a select, and returns the index of the case, or -1 for the default.
	choose func(s *selection[T]) (chosen int, v T, ok bool)

	// value returns the argument for a call.
	value func(sample[T]) T

	gate chan struct{} // blocks the functions of onces and wait groups until it is closed
}

type locker interface {
	sync.Locker
	TryLock() bool
}

type rwLocker interface {
	locker
	RLock()
	RUnlock()
	TryRLock() bool
}

type waitGroup interface {
	Add(delta int)
	Go(f func())
	Wait()
}

type cond interface {
	Wait()
	Signal()
	Broadcast()
}

type entries[T any] interface {
	Load(key string) (T, bool)
	Store(key string, v T)
	LoadOrStore(key string, v T) (T, bool)
	LoadAndDelete(key string) (T, bool)
	Delete(key string)
	Swap(key string, v T) (T, bool)
	CompareAndSwap(key string, old, v T) bool
	CompareAndDelete(key string, old T) bool
	Range(f func(string, T) bool)
	Clear()
}

type channel[T any] interface {
	Send(v T)
	TrySend(v T) bool
	Recv() (T, bool)
	TryRecv() (T, bool)
	Close()
	Len() int
	Cap() int
}

// A selection has one case per channel.
type selection[T any] struct {
	sends      []*sample[T] // nil for a receive
	hasDefault bool
	chosen     int  // by the cluster
	atOnce     bool // the cluster did not wait
}

func (p *program[T]) clientObjects(c *client.Client, name string, gate chan struct{}) *objects[T] {
	condLock := c.Mutex(name + "/cond")
	o := &objects[T]{
		mutex: c.Mutex(name), rw: c.RWMutex(name + "/rw"), condLock: condLock, cond: c.Cond(name, condLock),
		group: c.WaitGroup(name), once: c.Once(name), entries: client.NewMap[string, T](c, name),
		value: func(s sample[T]) T { return s.sent }, gate: gate,
	}
	o.onceValue = client.OnceValue(c, name+"/value", func() T { return p.computeOnce(o) })
	var chans []*client.Chan[T]
	for i, capacity := range p.capacities {
		chans = append(chans, client.NewChan[T](c, name+"/"+string(rune('a'+i)), capacity))
		o.chans = append(o.chans, chans[i])
	}
	o.choose = func(s *selection[T]) (_ int, v T, ok bool) {
		var cases []client.Case
		for i, send := range s.sends {
			if send != nil {
				cases = append(cases, chans[i].OnSend(send.sent))
			} else {
				cases = append(cases, chans[i].OnRecv())
			}
		}
		if s.hasDefault {
			cases = append(cases, client.Default())
		}
		chosen, err := client.Select(context.Background(), cases...)
		if s.chosen = slices.Index(cases[:len(chans)], chosen); err != nil {
			panic(err) // selectReturnsError
		}
		if r, isRecv := chosen.(*client.RecvCase[T]); isRecv {
			v, ok = r.Value, r.OK
		}
		return s.chosen, v, ok
	}
	return o
}

func (p *program[T]) standardObjects() *objects[T] {
	o := &objects[T]{
		mutex: new(sync.Mutex), rw: new(sync.RWMutex), condLock: new(sync.Mutex), group: new(standardGroup),
		once: new(sync.Once), entries: new(standardMap[T]), value: sample[T].expected, gate: make(chan struct{}),
	}
	o.cond, o.onceValue = sync.NewCond(o.condLock), sync.OnceValue(func() T { return p.computeOnce(o) })
	if !slices.ContainsFunc(p.samples, func(s sample[T]) bool { return s.difference != refused }) { // typeRefusedFirst
		o.onceValue = p.onceResult.expected
	}
	for _, capacity := range p.capacities {
		o.chans = append(o.chans, make(standardChan[T], capacity))
	}
	o.choose = func(s *selection[T]) (_ int, v T, _ bool) {
		cases := make([]reflect.SelectCase, len(s.sends))
		for i, send := range s.sends {
			if cases[i].Dir = reflect.SelectRecv; send != nil {
				cases[i].Dir, cases[i].Send = reflect.SelectSend, reflect.ValueOf(new(send.expected())).Elem()
			}
			if !s.atOnce || s.chosen < 0 || s.chosen == i {
				cases[i].Chan = reflect.ValueOf(o.chans[i])
			}
		}
		if s.hasDefault {
			cases = append(cases, reflect.SelectCase{Dir: reflect.SelectDefault})
		}
		chosen, received, ok := reflect.Select(cases)
		if chosen == len(s.sends) {
			return -1, v, false
		}
		if ok {
			v, _ = received.Interface().(T)
		}
		return chosen, v, ok
	}
	return o
}

type standardGroup struct{ sync.WaitGroup }

func (g *standardGroup) Add(delta int) {
	defer func() {
		if r := recover(); r != nil {
			g.WaitGroup.Add(-delta) // counterStays
			panic(r)
		}
	}()
	g.WaitGroup.Add(delta)
}

type standardMap[T any] struct{ sync.Map }

func typed[T any](v any, ok bool) (T, bool) {
	t, _ := v.(T)
	return t, ok
}

func (m *standardMap[T]) Load(k string) (T, bool) { return typed[T](m.Map.Load(k)) }
func (m *standardMap[T]) Store(k string, v T)     { m.Map.Store(k, v) }
func (m *standardMap[T]) LoadOrStore(k string, v T) (T, bool) {
	return typed[T](m.Map.LoadOrStore(k, v))
}
func (m *standardMap[T]) LoadAndDelete(k string) (T, bool)     { return typed[T](m.Map.LoadAndDelete(k)) }
func (m *standardMap[T]) Delete(k string)                      { m.Map.Delete(k) }
func (m *standardMap[T]) Swap(k string, v T) (T, bool)         { return typed[T](m.Map.Swap(k, v)) }
func (m *standardMap[T]) CompareAndSwap(k string, a, b T) bool { return m.Map.CompareAndSwap(k, a, b) }
func (m *standardMap[T]) CompareAndDelete(k string, old T) bool {
	return m.Map.CompareAndDelete(k, old)
}

func (m *standardMap[T]) Range(f func(string, T) bool) {
	m.Map.Range(func(k, v any) bool {
		t, _ := v.(T)
		return f(k.(string), t)
	})
}

type standardChan[T any] chan T

func (c standardChan[T]) Send(v T) { c <- v }
func (c standardChan[T]) Close()   { close(c) }
func (c standardChan[T]) Len() int { return len(c) }
func (c standardChan[T]) Cap() int { return cap(c) }

func (c standardChan[T]) Recv() (T, bool) {
	v, ok := <-c
	return v, ok
}

func (c standardChan[T]) TrySend(v T) bool {
	select {
	case c <- v:
		return true
	default:
		return false
	}
}

func (c standardChan[T]) TryRecv() (v T, ok bool) {
	select {
	case v, ok = <-c:
	default:
	}
	return v, ok
}
