package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A node is a file or directory that the kernel knows. It keeps a descriptor of the backing file
// instead of a path. So it stays valid if the file is renamed, and no other file gets the inode
// number meanwhile.
type node struct {
	fs.Inode
	disk *FS
	file *os.File // O_PATH; the garbage collector closes it, because the library drops nodes without notice
	stat unix.Stat_t
}

// nodesPerGC is how often openNode runs the garbage collector, which closes the descriptors of
// dropped nodes. By itself it would run too late, because it looks at memory only, while the number
// of descriptors is limited.
const nodesPerGC = 1000

func openNode(disk *FS, dir int, name string) (*node, error) {
	if disk.openedNodes.Add(1)%nodesPerGC == 0 {
		runtime.GC()
	}
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	n := &node{disk: disk, file: os.NewFile(uintptr(fd), name)}
	if err := unix.Fstat(fd, &n.stat); err != nil {
		return nil, errors.Join(err, n.file.Close())
	}
	return n, nil
}

func (n *node) fd() int { return int(n.file.Fd()) }

// procPath returns a path to the backing file that is valid even after a rename.
func (n *node) procPath() string { return fmt.Sprintf("/proc/self/fd/%d", n.fd()) }

// child looks up a name and tells the kernel about it.
func (n *node) child(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	c, err := openNode(n.disk, n.fd(), name)
	if err != nil {
		return nil, fs.ToErrno(err)
	}
	fillAttr(&out.Attr, &c.stat)
	// A directory that was removed is back if a power failure undoes that. With the same generation, the kernel could
	// take it for the one that it has seen die.
	return n.NewInode(ctx, c, fs.StableAttr{Mode: c.stat.Mode & unix.S_IFMT, Ino: c.stat.Ino, Gen: n.disk.crashes.Load()}), 0
}

func fillAttr(out *fuse.Attr, st *unix.Stat_t) {
	*out = fuse.Attr{
		Ino: st.Ino, Size: uint64(st.Size), Blocks: uint64(st.Blocks), Mode: st.Mode, Nlink: uint32(st.Nlink),
		Owner: fuse.Owner{Uid: st.Uid, Gid: st.Gid}, Blksize: uint32(st.Blksize),
		Atime: uint64(st.Atim.Sec), Atimensec: uint32(st.Atim.Nsec),
		Mtime: uint64(st.Mtim.Sec), Mtimensec: uint32(st.Mtim.Nsec),
		Ctime: uint64(st.Ctim.Sec), Ctimensec: uint32(st.Ctim.Nsec),
	}
}

// Lookup implements fs.NodeLookuper.
func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	if errno := n.disk.injectFaults(ctx, Lookup, n, name); errno != 0 {
		return nil, errno
	}
	n.disk.names.mu.Lock() // a rename in progress must not be visible
	defer n.disk.names.mu.Unlock()
	return n.child(ctx, name, out)
}

// Getattr implements fs.NodeGetattrer.
func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	var st unix.Stat_t
	if err := unix.Fstat(n.fd(), &st); err != nil {
		return fs.ToErrno(err)
	}
	fillAttr(&out.Attr, &st)
	return 0
}

// Setattr implements fs.NodeSetattrer.
func (n *node) Setattr(ctx context.Context, f fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	if errno := n.disk.injectFaults(ctx, Write, n, ""); errno != 0 {
		return errno
	}
	n.disk.freeze.RLock()
	defer n.disk.freeze.RUnlock()
	if mode, ok := in.GetMode(); ok {
		if err := unix.Chmod(n.procPath(), mode); err != nil {
			return fs.ToErrno(err)
		}
	}
	uid, isUID := in.GetUID()
	gid, isGID := in.GetGID()
	if isUID || isGID {
		orUnchanged := func(id uint32, isSet bool) int {
			if isSet {
				return int(id)
			}
			return -1
		}
		if err := unix.Chown(n.procPath(), orUnchanged(uid, isUID), orUnchanged(gid, isGID)); err != nil {
			return fs.ToErrno(err)
		}
	}
	if size, ok := in.GetSize(); ok {
		if err := n.resize(int64(size)); err != nil {
			return fs.ToErrno(err)
		}
	}
	return n.Getattr(ctx, f, out) // changes of times are ignored
}

func (n *node) resize(size int64) error {
	c, err := n.disk.files.open(n)
	if err != nil {
		return err
	}
	return errors.Join(c.resize(size), n.disk.files.release(c))
}

// Statfs implements fs.NodeStatfser.
func (n *node) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	var s syscall.Statfs_t
	if err := syscall.Statfs(n.disk.backing, &s); err != nil {
		return fs.ToErrno(err)
	}
	out.FromStatfsT(&s)
	return 0
}

// Readdir implements fs.NodeReaddirer.
func (n *node) Readdir(ctx context.Context) (fs.DirStream, syscall.Errno) {
	if errno := n.disk.injectFaults(ctx, Read, n, ""); errno != 0 {
		return nil, errno
	}
	n.disk.names.mu.Lock()
	defer n.disk.names.mu.Unlock()
	entries, err := os.ReadDir(n.procPath())
	if err != nil {
		return nil, fs.ToErrno(err)
	}
	list := make([]fuse.DirEntry, 0, len(entries))
	for _, e := range entries {
		var st unix.Stat_t
		if err := unix.Fstatat(n.fd(), e.Name(), &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return nil, fs.ToErrno(err)
		}
		list = append(list, fuse.DirEntry{Name: e.Name(), Mode: st.Mode, Ino: st.Ino})
	}
	return fs.NewListDirStream(list), 0
}

// Fsync implements fs.NodeFsyncer, for files and directories.
func (n *node) Fsync(ctx context.Context, f fs.FileHandle, _ uint32) syscall.Errno {
	n.disk.counts.syncs.Add(1)
	errno := n.disk.injectFaults(ctx, Sync, n, "")
	n.disk.freeze.RLock()
	defer n.disk.freeze.RUnlock()
	retry := false
	if h, ok := f.(*handle); ok {
		retry = h.content.sync(errno == 0)
	} else {
		retry = n.disk.names.sync(n.stat.Ino, errno == 0)
	}
	if retry {
		n.disk.counts.retries.Add(1)
	}
	return errno
}

// changeNames runs a change of the names in a directory, unless a fault prevents it.
func (n *node) changeNames(ctx context.Context, op Op, name string, change func() error) syscall.Errno {
	if errno := n.disk.injectFaults(ctx, op, n, name); errno != 0 {
		return errno
	}
	n.disk.freeze.RLock()
	defer n.disk.freeze.RUnlock()
	n.disk.names.mu.Lock()
	defer n.disk.names.mu.Unlock()
	return fs.ToErrno(change())
}

// Create implements fs.NodeCreater.
func (n *node) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (
	child *fs.Inode, h fs.FileHandle, _ uint32, errno syscall.Errno,
) {
	errno = n.changeNames(ctx, Create, name, func() error {
		fd, err := unix.Openat(n.fd(), name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, mode&0o7777)
		switch {
		case err == nil:
			n.disk.names.record(n, nameChange{to: name})
			if err := unix.Close(fd); err != nil {
				return err
			}
		case !errors.Is(err, unix.EEXIST) || flags&unix.O_EXCL != 0:
			return err
		}
		if child, errno = n.child(ctx, name, out); errno != 0 {
			return errno
		}
		return nil
	})
	if errno != 0 {
		return nil, nil, 0, errno
	}
	h, _, errno = child.Operations().(*node).Open(ctx, flags)
	return child, h, 0, errno
}

// Mkdir implements fs.NodeMkdirer.
func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (child *fs.Inode, errno syscall.Errno) {
	errno = n.changeNames(ctx, Create, name, func() error {
		if err := unix.Mkdirat(n.fd(), name, mode&0o7777); err != nil {
			return err
		}
		n.disk.names.record(n, nameChange{to: name})
		if child, errno = n.child(ctx, name, out); errno != 0 {
			return errno
		}
		return nil
	})
	return child, errno
}

// Unlink implements fs.NodeUnlinker.
func (n *node) Unlink(ctx context.Context, name string) syscall.Errno {
	return n.changeNames(ctx, Remove, name, func() error { return n.disk.names.remove(n, name) })
}

// Rmdir implements fs.NodeRmdirer.
func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno {
	return n.changeNames(ctx, Remove, name, func() error {
		if empty, err := isEmpty(n.fd(), name); err != nil {
			return err
		} else if !empty {
			return unix.ENOTEMPTY
		}
		return n.disk.names.remove(n, name)
	})
}

// Rename implements fs.NodeRenamer.
func (n *node) Rename(ctx context.Context, name string, into fs.InodeEmbedder, to string, flags uint32) syscall.Errno {
	if other, ok := into.(*node); !ok || other.stat.Ino != n.stat.Ino {
		return unix.EXDEV
	}
	if flags != 0 {
		return unix.EINVAL
	}
	return n.changeNames(ctx, Create, name, func() error { return n.disk.names.rename(n, name, to) })
}

// A handle is an open file.
type handle struct {
	node    *node
	content *fileContent
}

// Open implements fs.NodeOpener. The kernel drops its cached content of the file.
func (n *node) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	op := Read
	if flags&unix.O_ACCMODE != unix.O_RDONLY {
		op = Open
	}
	if errno := n.disk.injectFaults(ctx, op, n, ""); errno != 0 {
		return nil, 0, errno
	}
	c, err := n.disk.files.open(n)
	if err != nil {
		return nil, 0, fs.ToErrno(err)
	}
	return &handle{n, c}, 0, 0
}

// Release implements fs.FileReleaser.
func (h *handle) Release(context.Context) syscall.Errno {
	return fs.ToErrno(h.node.disk.files.release(h.content))
}

// Read implements fs.FileReader.
func (h *handle) Read(ctx context.Context, dest []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	if errno := h.node.disk.injectFaults(ctx, Read, h.node, ""); errno != 0 {
		return nil, errno
	}
	n, err := h.content.backing.ReadAt(dest, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fs.ToErrno(err)
	}
	return fuse.ReadResultData(dest[:n]), 0
}

// Write implements fs.FileWriter.
func (h *handle) Write(ctx context.Context, data []byte, at int64) (uint32, syscall.Errno) {
	disk := h.node.disk
	disk.counts.writes.Add(1)
	disk.counts.bytes.Add(uint64(len(data)))
	if errno := disk.injectFaults(ctx, Write, h.node, ""); errno != 0 {
		return 0, errno
	}
	disk.freeze.RLock()
	defer disk.freeze.RUnlock()
	n, err := h.content.write(data, at)
	return uint32(n), fs.ToErrno(err)
}

// Allocate implements fs.FileAllocater.
func (h *handle) Allocate(ctx context.Context, at, size uint64, mode uint32) syscall.Errno {
	if mode&^unix.FALLOC_FL_KEEP_SIZE != 0 {
		return unix.EOPNOTSUPP
	}
	disk := h.node.disk
	if errno := disk.injectFaults(ctx, Write, h.node, ""); errno != 0 {
		return errno
	}
	disk.freeze.RLock()
	defer disk.freeze.RUnlock()
	return fs.ToErrno(h.content.allocate(mode, int64(at), int64(size)))
}
