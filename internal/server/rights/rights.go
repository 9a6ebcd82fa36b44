package rights

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/server/oidc"
)

// These messages are logged when the credentials file cannot be reloaded. Debug archives redact the
// accompanying error, because it might quote the file.
const (
	LogUnreadable = "credentials file cannot be read; keeping the previous rules"
	LogInvalid    = "credentials file is invalid; keeping the previous rules"
)

const (
	// checkInterval is the minimum time between checks for changes to the file.
	checkInterval = time.Second

	// mtimeGranularity is the coarsest expected resolution of modification times. Two writes within this interval can
	// have the same timestamp. Therefore, a file that was read that soon after a write is read again.
	mtimeGranularity = 2 * time.Second
)

// Reasons for rejecting a token or certificate.
var (
	ErrUnknown = errors.New("not known here") // the credentials file does not list it
	ErrExpired = oidc.ErrExpired
)

// The errors of [Rights.Reload]. Only the log has the details, because they might quote the file.
var (
	errUnreadable = errors.New("the credentials file cannot be read")
	errInvalid    = errors.New("the credentials file is invalid")
)

// Rights enforces a credentials file, and reloads it when it changes. It is safe for concurrent use. Create it with
// Open.
type Rights struct {
	path   string
	keys   *oidc.Keyring
	logger *slog.Logger

	current   atomic.Pointer[policy] // the last valid content of the file
	opened    time.Time
	lastCheck atomic.Int64 // when the file was last checked, in nanoseconds since r.opened

	// mu is held while the file is checked. The fields below describe the most recently read version of the file, even
	// if it was invalid.
	mu      sync.Mutex
	info    fs.FileInfo // nil if the last attempt to read failed
	readAt  time.Time
	sum     hash
	invalid bool
}

// Open reads the credentials file at path. It returns an error if the file is invalid. Later errors
// are only logged. If keys is nil, no issuer is contacted and no JWT is accepted.
func Open(path string, keys *oidc.Keyring, logger *slog.Logger) (*Rights, error) {
	r := &Rights{path: path, keys: keys, logger: logger, opened: time.Now()}
	r.mu.Lock()
	defer r.mu.Unlock()
	data, err := r.readFile()
	if err != nil {
		return nil, fmt.Errorf("read credentials: %w", err)
	}
	p, err := parse(data, filepath.Dir(path))
	if err != nil {
		return nil, fmt.Errorf("read credentials %s: %w", path, err)
	}
	r.use(p)
	return r, nil
}

// use activates a policy and logs its first few warnings.
func (r *Rights) use(p *policy) {
	if r.keys != nil {
		p.verifier = r.keys.Trust(p.issuers)
	}
	r.current.Store(p)
	for _, warning := range p.warnings[:min(len(p.warnings), maxErrors)] {
		r.logger.Warn("credentials file has a suspicious rule", "file", r.path, "rule", warning, "doubtful_rules", len(p.warnings))
	}
}

// An Identity is an authenticated caller. It remembers the token or certificate, for
// [Rights.Revalidate]. The zero Identity stands for an unknown caller.
type Identity struct {
	Principal string
	Workload  string // "issuer:subject" if the caller presented a verified JWT

	token       hash
	certificate string
	workload    *workload
}

// AuthenticateToken returns the owner of a bearer token, which is either listed in the file or a JWT.
// Errors about a JWT are of type [*oidc.Error]. If a verified JWT has no principal, the result still names
// the workload.
//
// Tokens are looked up by their hash, so timing might reveal how much of a hash matched. That does not help to guess
// a token, because a caller cannot choose the hash of a guess. A constant-time comparison is therefore unnecessary.
// For JWTs, see cacheKey.
func (r *Rights) AuthenticateToken(token string) (Identity, error) {
	p := r.policy()
	isJWT := p.verifier != nil && oidc.IsJWT(token)
	if isJWT {
		if id, ok := p.cachedIdentity(token); ok { // tokens that are listed in the file are never in this cache
			return id, nil
		}
	}
	id := Identity{token: sha256.Sum256([]byte(token))}
	if _, listed := p.tokens[id.token]; isJWT && !listed {
		return p.authenticateJWT(token)
	}
	principal, err := p.ownerOf(id.token)
	id.Principal = principal
	if err != nil {
		return Identity{}, err
	}
	return id, nil
}

// AuthenticateCertificate returns the owner of a verified certificate. name is the result of
// certs.Principal.
func (r *Rights) AuthenticateCertificate(name string) (Identity, error) {
	principal, ok := r.policy().certificates[name]
	if !ok {
		return Identity{}, fmt.Errorf("certificate %q: %w", name, ErrUnknown)
	}
	return Identity{Principal: principal, certificate: name}, nil
}

// Revalidate returns an error if the token or certificate behind id is no longer valid. Streams call it because they
// can outlive a token. If another node authenticated the caller, Revalidate checks only that the principal still exists.
func (r *Rights) Revalidate(id Identity) error {
	p := r.policy()
	switch {
	case id.workload != nil:
		current, err := p.identify(id.workload)
		if err == nil && current.Principal != id.Principal {
			return id.workload.token.Reject(errors.New("it now belongs to a different principal"))
		}
		return err
	case id.certificate != "":
		if p.certificates[id.certificate] != id.Principal {
			return fmt.Errorf("certificate %q: %w", id.certificate, ErrUnknown)
		}
	case id.token != hash{}:
		switch principal, err := p.ownerOf(id.token); {
		case err != nil:
			return err
		case principal != id.Principal:
			return fmt.Errorf("token: %w", ErrUnknown)
		}
	case id.Principal != "" && p.principals[id.Principal] == nil:
		return fmt.Errorf("%s: %w", id.Principal, ErrUnknown)
	}
	return nil
}

// HasPrincipal reports whether the credentials file lists the principal.
func (r *Rights) HasPrincipal(principal string) bool {
	_, ok := r.policy().principals[principal]
	return ok
}

// MayMonitor reports whether a principal may see a channel's name in the metrics. It must be able to read either the
// channel, or the cluster without a deny rule that hides the channel.
func (r *Rights) MayMonitor(principal, channel string) bool {
	on := Resource{Kind: Kind(core.Channel), Name: channel}
	if ok, _ := r.Authorize(principal, Read, on); ok {
		return true
	}
	readsCluster, _ := r.Authorize(principal, Read, Resource{Kind: Cluster})
	by, _ := r.policy().decide(principal, Read, on)
	return readsCluster && !by.denies()
}

// Readable returns the prefixes and object names that appear in a principal's rules and that it may read. They
// are sorted by name, and none contains another. An exact name in a rule for all kinds is returned once per kind.
// The argument most limits the number of results.
func (r *Rights) Readable(principal string, most int) []Resource {
	rules, ok := r.policy().principals[principal]
	if !ok {
		return nil
	}
	return rules.readable(most)
}

// policy returns the current policy. The first caller in each checkInterval reloads the file if it has changed;
// other callers do not wait for the reload, even if a slow disk makes it last longer than that.
func (r *Rights) policy() *policy {
	now := int64(time.Since(r.opened))
	last := r.lastCheck.Load()
	if now-last >= int64(checkInterval) && r.lastCheck.CompareAndSwap(last, now) && r.mu.TryLock() {
		r.reload()
		r.mu.Unlock()
	}
	return r.current.Load()
}

// Reload picks up a changed file without waiting for the next call. It returns an error if the file is unusable, so
// that the previous rules are still in force.
func (r *Rights) Reload() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch r.reload(); {
	case r.info == nil:
		return errUnreadable
	case r.invalid:
		return errInvalid
	}
	return nil
}

// reload rereads the file if it has changed. If the file is unreadable or invalid, the current policy
// stays in effect. The caller must hold mu.
func (r *Rights) reload() {
	info, err := os.Stat(r.path)
	if err == nil && r.isUnchanged(info) {
		return
	}
	before := r.sum
	data, err := r.readFile()
	if err != nil {
		if r.info != nil { // log only the first of consecutive failures
			r.logger.Error(LogUnreadable, "err", err)
		}
		r.info = nil
		return
	}
	if r.sum == before {
		return
	}
	p, err := parse(data, filepath.Dir(r.path))
	if r.invalid = err != nil; r.invalid {
		r.logger.Error(LogInvalid, "file", r.path, "err", err)
		return
	}
	r.use(p)
	r.logger.Info("credentials file has changed; the new rules are in force", "file", r.path, "principals", len(p.principals), "rules", p.numRules)
}

// isUnchanged reports whether info proves that the file has not changed since it was read. The caller must hold mu.
func (r *Rights) isUnchanged(info fs.FileInfo) bool {
	return r.info != nil && os.SameFile(info, r.info) && info.Size() == r.info.Size() &&
		info.ModTime().Equal(r.info.ModTime()) && r.readAt.Sub(info.ModTime()) > mtimeGranularity
}

// readFile reads the file and sets info, readAt and sum. The caller holds mu.
func (r *Rights) readFile() ([]byte, error) {
	f, err := os.Open(r.path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	readAt := time.Now()
	data, err := input.ReadAll(f)
	if err != nil {
		return nil, err
	}
	// Group read access is allowed, because that is how Kubernetes shares a volume with a non-root container.
	if m := info.Mode().Perm(); m&0o037 != 0 && (r.info == nil || r.info.Mode().Perm() != m) {
		r.logger.Warn("credentials file is accessible to other users; run chmod 600 on it", "file", r.path, "mode", m)
	}
	r.info, r.readAt, r.sum = info, readAt, sha256.Sum256(data)
	return data, nil
}
