package latency

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A delayLine takes events from a file, and gives each back after the same time.
type delayLine struct {
	fd      int
	delay   time.Duration
	take    func() ([]byte, error)
	release func([]byte) error
	events  []event // the oldest first
}

type event struct {
	data []byte
	due  time.Time
}

// relay serves the lines until one fails. It has a thread of its own, because Go's timers are up to a millisecond late.
func relay(lines ...*delayLine) error {
	runtime.LockOSThread()
	// A real network does not wait for a processor. Without the right to this priority, delays grow under load.
	_ = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0)
	files := make([]unix.PollFd, len(lines))
	for {
		next := time.Now().Add(time.Second)
		for i, l := range lines {
			// ENOENT: the process whose sync was held has been killed.
			if err := l.advance(files[i].Revents&unix.POLLIN != 0); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EINTR) {
				return fmt.Errorf("relay: %w", err)
			}
			if len(l.events) > 0 && l.events[0].due.Before(next) {
				next = l.events[0].due
			}
			files[i] = unix.PollFd{Fd: int32(l.fd), Events: unix.POLLIN}
		}
		// In an ordinary system call, Go's monitor thread would wake up every 20 µs, and take time from the program.
		timeout := unix.NsecToTimespec(max(0, time.Until(next).Nanoseconds()))
		_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&files[0])), uintptr(len(files)), uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
		if errno != 0 && errno != unix.EINTR {
			return fmt.Errorf("poll: %w", errno)
		}
	}
}

// advance takes one event if the file is readable, and releases those that are due.
func (l *delayLine) advance(readable bool) error {
	if readable {
		due := time.Now().Add(l.delay)
		data, err := l.take()
		if err != nil {
			return err
		}
		l.events = append(l.events, event{data, due})
	}
	for len(l.events) > 0 && !l.events[0].due.After(time.Now()) {
		err := l.release(l.events[0].data)
		if !errors.Is(err, unix.EINTR) {
			l.events = l.events[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// redirectLoopback sends all packets of loopback to the device, and accepts them when they come back from it.
const redirectLoopback = `
PATH=$PATH:/usr/sbin:/sbin
ip link set lo mtu 9000 up
ip link set delay0 mtu 9000 txqueuelen 10000 up
ip address add 127.255.255.254/32 dev delay0
cd /proc/sys/net/ipv4/conf
echo 1 | tee delay0/route_localnet >delay0/accept_local
echo 0 | tee all/rp_filter >delay0/rp_filter
tc qdisc add dev lo ingress
tc filter add dev lo parent ffff: protocol ip u32 match u32 0 0 action mirred egress redirect dev delay0
`

// holdPackets returns a line through which all packets of loopback pass.
func holdPackets(delay time.Duration) (*delayLine, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, _ := unix.NewIfreq("delay0") // fails only for a long name
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	// As with a real network card, the kernel neither computes checksums nor splits segments.
	err = errors.Join(unix.IoctlIfreq(fd, unix.TUNSETIFF, request), unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4))
	if err != nil {
		return nil, fmt.Errorf("create a TUN device: %w", err)
	}
	if out, err := exec.Command("sh", "-ec", redirectLoopback).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("redirect loopback with the programs of iproute2: %s: %s", err.Error(), bytes.TrimSpace(out))
	}
	buffer := make([]byte, 128<<10)
	return &delayLine{
		fd: fd, delay: delay,
		take: func() ([]byte, error) {
			n, err := unix.Read(fd, buffer)
			return bytes.Clone(buffer[:max(n, 0)]), err
		},
		release: func(packet []byte) error {
			_, err := unix.Write(fd, packet)
			return err
		},
	}, nil
}

// holdSyncs returns a line through which the syncs of this thread pass, and those of the processes that it starts.
// seccomp_unotify(2) describes the structures.
func holdSyncs(delay time.Duration) (*delayLine, error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	// A signal does not restart a sync that is held, and the filter does not slow the processor down.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("install a seccomp filter: %w", errno)
	}
	ioctl := func(request uintptr, argument unsafe.Pointer) error {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, request, uintptr(argument)); errno != 0 {
			return errno
		}
		return nil
	}
	return &delayLine{
		fd: int(fd), delay: delay,
		take: func() ([]byte, error) {
			notification := new([80]byte) // begins with the id
			return notification[:8], ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(notification))
		},
		release: func(id []byte) error {
			response := struct {
				id    [8]byte
				_     [12]byte // the result, if the call did not continue
				flags uint32
			}{id: [8]byte(id), flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			return ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
		},
	}, nil
}
