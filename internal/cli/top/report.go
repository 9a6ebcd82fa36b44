package top

import (
	"context"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
)

const (
	reportRows  = 20  // maximum number of rows per list
	reportWidth = 200 // wide enough that few names and notes are truncated
)

// Report returns all tabs as plain text, with the first rows of each list. A view that is forbidden says
// so. The error is that of Cluster.Read.
func Report(ctx context.Context, c Config) (string, error) {
	var b strings.Builder
	l := layout{reportWidth, c.ASCII}
	write := func(text string) { b.WriteString(strings.TrimRight(l.clean(text), " ") + "\n") }
	notice := ""
	for v := viewObjects; v <= viewActivity; v++ {
		q := c.newQuery(v)
		if c.Kind != coordv1.Kind_KIND_UNSPECIFIED && q.kind != c.Kind {
			continue
		}
		q.limit = reportRows
		s, err := read(ctx, c.Cluster, q)
		if err != nil {
			return "", err
		}
		if v == viewObjects {
			write(clusterText(s.status))
			write(countsText(s.status))
		}
		if n := nodeNotice(s); n != notice && n != "" {
			notice = n
			write(notice)
		}
		write("")
		write(strings.ToUpper(v.String()))
		for _, r := range newPage(s, l).rows {
			write("  " + r.text)
		}
	}
	return b.String(), nil
}
