package top

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gdamore/tcell/v3"
	"github.com/gdamore/tcell/v3/color"
	"golang.org/x/sys/unix"

	"coordd.dev/internal/cli/app"
)

// Run shows the views in the terminal of the process until the user quits or ctx ends, and then restores
// the terminal. If the first read fails, it returns the error of Cluster.Read without touching
// the terminal. If an action is still under way at the end, Run cancels it, and returns the text of its
// outcome for the caller to print. After Ctrl-C or a termination signal, the error is an [*app.SignalError].
func Run(ctx context.Context, c Config) (lastAction string, err error) {
	first, err := read(ctx, c.Cluster, c.newQuery(viewObjects))
	if err != nil {
		return "", err
	}
	t := &terminal{
		model:   newModel(c, first, time.Now()),
		signals: make(chan os.Signal, 8), reads: make(chan readResult, 1), outcomes: make(chan outcome, 1),
	}
	signal.Notify(t.signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGTSTP, syscall.SIGCONT)
	defer signal.Stop(t.signals)
	if t.screen, err = openScreen(); err != nil {
		return "", fmt.Errorf("open the terminal: %w", err)
	}
	defer t.screen.Fini() // restores the terminal after a panic

	ctx, cancel := context.WithCancel(ctx)
	err = t.loop(ctx)
	t.screen.Fini()
	cancel()
	t.calls.Wait()
	if t.model.acting != nil {
		lastAction = layout{ascii: c.ASCII}.clean((<-t.outcomes).text)
	}
	return lastAction, err
}

// openScreen switches to the alternate screen. It does not query the terminal, because the response may be slow
// over ssh, and might even reach the shell after top has exited.
func openScreen() (tcell.Screen, error) {
	tty, err := tcell.NewDevTty()
	if err != nil { // su -c leaves a command without a controlling terminal
		if tty, err = tcell.NewStdIoTty(); err != nil {
			return nil, err
		}
	}
	tcell.SetEncodingFallback(tcell.EncodingFallbackASCII)
	screen, err := tcell.NewTerminfoScreenFromTty(tty, tcell.OptNegotiation(false))
	if err != nil {
		return nil, err
	}
	if err := screen.Init(); err != nil {
		return nil, err
	}
	screen.EnablePaste()
	return screen, nil
}

// A terminal connects a model to the screen, the signals and the cluster. Only the goroutine that runs
// [terminal.loop] accesses the model.
type terminal struct {
	model  *model
	screen tcell.Screen
	shown  []line // the last frame that was drawn; nil forces a redraw

	signals  chan os.Signal
	reads    chan readResult // buffered, so that the single read in progress never blocks
	outcomes chan outcome    // buffered, so that the single action in progress never blocks
	calls    sync.WaitGroup

	pasting   bool // the keys come from the clipboard, and must not start or confirm an action
	suspended bool // top has handed the terminal back to the shell
	stopping  bool // top has sent itself SIGSTOP, and SIGCONT has not arrived yet
}

type readResult struct {
	query    query
	snapshot *snapshot
	err      error
}

func (t *terminal) loop(ctx context.Context) error {
	m := t.model
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		m.now = time.Now()
		if err := t.update(ctx); err != nil {
			return err
		}
		wake := time.Second // the header shows ages in seconds
		if until := m.nextAt.Sub(m.now); until > 0 {
			wake = min(wake, until)
		}
		timer.Reset(wake)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-timer.C:
		case r := <-t.reads:
			m.now = time.Now()
			m.finishRead(r.query, r.snapshot, r.err)
		case o := <-t.outcomes:
			m.finishAction(o)
		case sig := <-t.signals:
			if err := t.handleSignal(sig); err != nil {
				return err
			}
		case event := <-t.screen.EventQ():
			if quit, err := t.handleEvent(ctx, event); quit {
				return err
			}
		}
	}
}

// update starts a read if one is due, and draws the screen.
func (t *terminal) update(ctx context.Context) error {
	if t.suspended {
		if t.stopping || !inForeground() {
			return nil
		}
		if err := t.screen.Resume(); err != nil {
			return fmt.Errorf("reacquire the terminal: %w", err)
		}
		t.suspended, t.shown = false, nil
	}
	m := t.model
	if q, due := m.startRead(); due {
		cluster := m.config.Cluster
		t.calls.Go(func() {
			s, err := read(ctx, cluster, q)
			t.reads <- readResult{q, s, err}
		})
	}
	m.width, m.height = t.screen.Size()
	// Skip drawing while events are pending, so that a slow link is not flooded with outdated frames.
	if len(t.screen.EventQ()) == 0 || m.question != nil {
		t.draw(m.frame())
	}
	return nil
}

// draw shows a frame. tcell sends only the cells that differ from the last one.
func (t *terminal) draw(frame []line) {
	if slices.Equal(frame, t.shown) {
		return
	}
	t.shown = frame
	for y, l := range frame {
		st, x := cellStyle(l.style), 0
		for rest, width := l.text, 1; rest != "" && width > 0; x += width {
			rest, width = t.screen.Put(x, y, rest, st)
		}
		if l.style != styleSelected {
			st = tcell.StyleDefault
		}
		for ; x < t.model.width; x++ {
			t.screen.Put(x, y, " ", st)
		}
	}
	t.screen.Show()
}

// cellStyle converts s to a tcell style. It uses only the basic palette colours, which are readable in the
// user's theme. tcell omits colours if NO_COLOR is set.
func cellStyle(s style) tcell.Style {
	switch s {
	case styleHeading:
		return tcell.StyleDefault.Bold(true)
	case styleWarning:
		return tcell.StyleDefault.Foreground(color.Olive)
	case styleDanger:
		return tcell.StyleDefault.Foreground(color.Maroon).Bold(true)
	case styleSelected:
		return tcell.StyleDefault.Reverse(true)
	default:
		return tcell.StyleDefault
	}
}

func (t *terminal) handleEvent(ctx context.Context, event tcell.Event) (quit bool, err error) {
	switch e := event.(type) {
	case *tcell.EventResize:
		t.shown = nil
	case *tcell.EventError: // the terminal cannot be read any more
		return true, &app.SignalError{Sig: syscall.SIGHUP}
	case *tcell.EventPaste:
		t.pasting = e.Start()
	case *tcell.EventKey:
		return t.handleKey(ctx, e)
	}
	return false, nil
}

func (t *terminal) handleKey(ctx context.Context, e *tcell.EventKey) (quit bool, err error) {
	switch {
	case e.Key() == tcell.KeyCtrlC:
		// In raw mode, Ctrl-C is an ordinary key. The calling script receives no signal, so top must not raise one.
		app.SetInterrupted(ctx, false)
		return true, &app.SignalError{Sig: syscall.SIGINT}
	case t.pasting && (!t.model.searching || e.Key() != tcell.KeyRune):
		return false, nil
	case e.Key() == tcell.KeyCtrlZ:
		return false, t.handleSignal(syscall.SIGTSTP)
	case e.Key() == tcell.KeyCtrlL:
		t.screen.Sync()
		return false, nil
	}
	for _, k := range keysOf(e) {
		switch t.model.press(k) {
		case requestQuit:
			return true, nil
		case requestAction:
			q, cluster := t.model.acting, t.model.config.Cluster
			t.calls.Go(func() { t.outcomes <- q.carryOut(ctx, cluster) })
		case requestNothing:
		}
	}
	return false, nil
}

// keysOf translates an event into key presses. If Esc and a character arrive together, as they can over a
// slow link, tcell reports the character with the Alt modifier. keysOf splits such an event into two keys.
func keysOf(e *tcell.EventKey) (keys []key) {
	if e.Modifiers()&tcell.ModAlt != 0 {
		keys = append(keys, keyEscape)
	}
	if e.Key() == tcell.KeyRune && e.Modifiers()&tcell.ModCtrl == 0 {
		return append(keys, key(e.Str()))
	}
	if k, ok := map[tcell.Key]key{
		tcell.KeyUp: keyUp, tcell.KeyDown: keyDown, tcell.KeyLeft: keyLeft, tcell.KeyRight: keyRight,
		tcell.KeyPgUp: keyPageUp, tcell.KeyPgDn: keyPageDown, tcell.KeyCtrlB: keyPageUp, tcell.KeyCtrlF: keyPageDown,
		tcell.KeyHome: keyHome, tcell.KeyEnd: keyEnd, tcell.KeyEnter: keyEnter, tcell.KeyEscape: keyEscape,
		tcell.KeyTab: keyTab, tcell.KeyBacktab: keyBacktab, tcell.KeyBackspace: keyBackspace, tcell.KeyCtrlU: keyClear,
	}[e.Key()]; ok {
		keys = append(keys, k)
	}
	return keys
}

func (t *terminal) handleSignal(sig os.Signal) error {
	switch sig {
	case syscall.SIGTSTP:
		if !hasJobControl() {
			t.model.say(styleWarning, "Cannot suspend: there is no shell to resume coordctl top. Press q to quit.")
			return nil
		}
		t.suspend()
		// Use SIGSTOP. SIGTSTP can no longer stop the process, because Go never removes its handler for that
		// signal.
		t.stopping = syscall.Kill(0, syscall.SIGSTOP) == nil
	case syscall.SIGCONT:
		t.suspend() // if another process sent SIGSTOP, the shell has changed the screen and terminal modes
		t.stopping = false
	default:
		number, _ := sig.(syscall.Signal)
		return &app.SignalError{Sig: number}
	}
	return nil
}

func (t *terminal) suspend() {
	_ = t.screen.Suspend() // always nil
	t.suspended = true
}

// hasJobControl reports whether a shell started the process as a job. Under ssh -t HOST COMMAND there is no
// such shell, so a stopped process would never be resumed.
func hasJobControl() bool {
	session, err := unix.Getsid(0)
	return err == nil && session != syscall.Getpgrp()
}

// inForeground reports whether the process may use the terminal.
func inForeground() bool {
	group, err := unix.IoctlGetInt(syscall.Stdin, unix.TIOCGPGRP)
	return err != nil || group == syscall.Getpgrp()
}
