package console

// pageSize is the number of rows in a list.
const pageSize = 50

// A section is an entry of the navigation.
type section struct {
	Name, Path string
	Key        string // which follows "g" on the keyboard
	Icon       string // an SVG path in a square of 16
	// Count is the number of things in it that deserve a look, and Tone says how much.
	Count int
	Tone  string
}

// Sections returns the entries of the navigation.
func (v *visit) Sections() []section {
	s := v.Status
	return []section{
		{Name: "Overview", Path: "/", Key: "o", Icon: "M1.5 8h3l2-5 3 10 2-5h3"},
		{Name: "Timeline", Path: "/timeline", Key: "t", Icon: "M8 1.75a6.25 6.25 0 1 0 .01 0M8 4.5V8l2.5 1.5"},
		{Name: "Routes", Path: "/routes", Key: "r", Icon: "M1.5 8H5l4-4.5h5M5 8l4 4.5h5M12 1.5l2 2-2 2M12 10.5l2 2-2 2"},
		{Name: "Explain", Path: "/explain", Key: "e", Icon: "M7 2a5 5 0 1 0 .01 0M10.7 10.7l3.5 3.5"},
		{Name: "Objects", Path: "/objects", Key: "b", Icon: "M8 1.5l6 3v7l-6 3-6-3v-7zM2 4.5l6 3 6-3M8 7.5v7", Count: s.Objects["rejected"], Tone: "bad"},
		{Name: "Rollouts", Path: "/rollouts", Key: "w", Icon: "M2.5 3.5L7 8l-4.5 4.5M9 3.5L13.5 8 9 12.5", Count: len(s.Rollouts), Tone: "busy"},
		{Name: "Holds", Path: "/holds", Key: "h", Icon: "M5.5 3v10M10.5 3v10", Count: len(s.Holds), Tone: "warn"},
		{Name: "Install", Path: "/install", Key: "i", Icon: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.5M4.5 11.25h.5"},
	}
}
