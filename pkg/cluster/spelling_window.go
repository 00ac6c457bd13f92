package cluster

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"gopkg.in/yaml.v3"
)

const clockTime = `\d{1,2}(?::\d\d){0,2}(?: ?[ap]m\b)?`

var windowLine = regexp.MustCompile(`(?i)^(\D*?)[ ,]*(` + clockTime + `) *(?:-|–|to) *(` + clockTime + `)(?: +(\S+))?$`)

// spellWindow takes "[DAYS] FROM-TO [ZONE]" for a window.
func spellWindow(n *yaml.Node) []*yaml.Node {
	m := windowLine.FindStringSubmatch(strings.TrimSpace(n.Value))
	if !isWord(n) || m == nil {
		return nil
	}
	pairs := []string{"from", twoDigitHour(m[2]), "to", twoDigitHour(m[3])}
	if m[1] != "" {
		pairs = append(pairs, "days", m[1])
	}
	if m[4] != "" {
		pairs = append(pairs, "zone", m[4])
	}
	return []*yaml.Node{mappingAt(n, pairs...)}
}

func twoDigitHour(text string) string {
	if t, err := time.Parse(timeOfDay, text); err == nil {
		return t.Format(timeOfDay)
	}
	return text
}

// spellTime takes the 12-hour clock, and seconds that are zero.
func spellTime(text string) string {
	for _, layout := range []string{"15:04:05", "3pm", "3:04pm"} {
		if t, err := time.Parse(layout, strings.ToLower(strings.ReplaceAll(text, " ", ""))); err == nil && t.Second() == 0 {
			return t.Format(timeOfDay)
		}
	}
	return text
}

// spellEndTime also takes the end of the day as ISO 8601 and kured write it.
func spellEndTime(text string) string {
	if text == "24:00" || text == "24:00:00" || text == "23:59:59" {
		return "00:00"
	}
	return spellTime(text)
}

var (
	dayRange  = regexp.MustCompile(` *(-|–|\.\.| to ) *`)
	dayGroups = map[string]string{"daily": "mon-sun", "weekdays": "mon-fri", "weekend": "sat-sun", "weekends": "sat-sun"}
)

// splitDays takes names of days, ranges of them, and several of these separated by commas or spaces.
func splitDays(text string) []string {
	var days []string
	for _, part := range strings.Fields(strings.ReplaceAll(dayRange.ReplaceAllString(strings.ToLower(text), "-"), ",", " ")) {
		from, to, isRange := strings.Cut(or(dayGroups[part], part), "-")
		first, last := weekdayOf(from), weekdayOf(to)
		if !isRange {
			last = first
		}
		if first < 0 || last < 0 || isRange && first == last { // mon-mon is a day or a week
			return nil
		}
		for i := range (last-first+7)%7 + 1 {
			if day := weekdays[(first+i)%7]; !slices.Contains(days, day) {
				days = append(days, day)
			}
		}
	}
	return days
}

// weekdayOf returns the day whose English name begins with at least two letters of text, or -1.
func weekdayOf(text string) int {
	for day := range 7 {
		if len(text) > 1 && strings.HasPrefix(strings.ToLower(time.Weekday(day).String())+"s", text) {
			return day
		}
	}
	return -1
}

var zoneWord = regexp.MustCompile(`[a-z]+`)

// zoneWords are the words in tz database names that do not simply begin with a capital letter.
var zoneWords = strings.Fields(`of es au US UTC UCT GMT GB NZ CHAT PRC ROC ROK SU ACT NSW LHI IN
	CET EET MET WET EST EDT CST CDT MST MDT PST PDT HST
	McMurdo DumontDUrville ComodRivadavia DeNoronha EasterIsland BajaNorte BajaSur`)

// spellZone restores the letter case of a time zone by rule, because package time cannot list them.
func spellZone(text string) string {
	name := zoneWord.ReplaceAllStringFunc(strings.ToLower(strings.ReplaceAll(text, " ", "_")), func(word string) string {
		if i := slices.IndexFunc(zoneWords, func(w string) bool { return strings.EqualFold(w, word) }); i >= 0 {
			return zoneWords[i]
		}
		return strings.ToUpper(word[:1]) + word[1:]
	})
	return ifValid(text, name, func(name string) bool {
		if name == text || isLocalZone(name) {
			return false
		}
		_, err := time.LoadLocation(name)
		return err == nil
	})
}
