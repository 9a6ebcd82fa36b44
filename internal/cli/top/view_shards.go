package top

import "coordd.dev/internal/display"

// shards renders a shard set. It is used instead of the ordinary page for the set's semaphore.
func (p *page) shards(s *display.ShardSet) {
	p.print(styleHeading, "Shards "+quote(s.Name)+": "+s.Summary())
	styles := map[display.Severity]style{display.Info: stylePlain, display.Warning: styleWarning, display.Danger: styleDanger}
	for _, f := range s.Findings() {
		p.print(styles[f.Severity], f.Text)
	}
	if len(s.Members) == 0 {
		return
	}
	p.heading("Workers")
	var rows []tableRow
	table := s.Table()
	for i, m := range s.Members {
		about, st := p.partySubject(m.Party), stylePlain
		if m.Role == display.ShardWorker {
			about.hold = m.Party
		}
		if m.Remarkable() {
			st = styleWarning
		}
		rows = append(rows, tableRow{table[i+1], st, about})
	}
	p.addTable([]column{
		{title: "VALUE", name: true},
		{title: "STATE"},
		{title: "CLIENT", optional: 2},
		{title: "SESSION", number: true, optional: 3},
		{title: "OWNS", number: true},
		{title: "SHARDS", optional: 1},
	}, rows)
}
