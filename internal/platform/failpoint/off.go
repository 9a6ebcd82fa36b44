//go:build !failpoints

package failpoint

// Here marks a failpoint. This build has no failpoints, so it does nothing.
func Here(Name) {}

// Configure returns environ unchanged. In this build, COORDD_FAILPOINTS is therefore treated as an unknown
// setting.
func Configure(environ []string) ([]string, error) { return environ, nil }
