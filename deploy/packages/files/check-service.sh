# check_service runs the installed "coordd check" with the arguments of the running service. If the new version would
# not start, it explains why and fails. systemd runs the check as a temporary ExecReload= command, because only that gives
# it the service's user, environment, credentials and sandbox. A failed reload does not affect the running process.
check_service() (
	set +e
	dropin=/run/systemd/system/coordd.service.d/zz-upgrade-check.conf
	report=/run/coordd-upgrade-check.log
	trap 'rm -f "$dropin" "$report"; systemctl daemon-reload' EXIT
	trap 'exit 1' HUP INT TERM

	# Drop comments, join continued lines, take the last ExecStart=, and insert the subcommand.
	check=$(systemctl cat coordd.service | sed '/^[[:space:]]*[#;]/d' | sed -e ':a' -e '/\\$/{N;s/\\\n/ /;ba' -e '}' |
		sed -nE 's/^[[:space:]]*ExecStart[[:space:]]*=[[:space:]]*-?//p' | tail -n 1 |
		sed -nE 's,(^|^/bin/|/usr/bin/)coordd([[:space:]]+serve)?([[:space:]]|$),\1coordd check\3,p')
	if [ -z "$check" ]; then
		echo "coordd was NOT restarted, and the old version is still running. Its settings cannot be checked, because"
		echo "ExecStart= does not name /usr/bin/coordd. Run coordd check with them, and then: systemctl restart coordd"
		exit 1
	fi
	mkdir -p "${dropin%/*}" &&
		printf '[Service]\nExecReload=\nExecReload=%s\nStandardOutput=file:%s\nStandardError=inherit\n' "$check" "$report" >"$dropin" &&
		systemctl daemon-reload && systemctl reload coordd.service 2>/dev/null && exit 0
	cat "$report"
	echo "coordd was NOT restarted, and the old version is still running, because the new version's coordd check failed."
	echo "The node cannot start again until you fix the errors above. Then run: systemctl restart coordd"
	exit 1
) >&2
