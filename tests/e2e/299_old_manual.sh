#!/bin/bash
# tests/e2e/299_old_manual.sh - the examples of the latest release's manual run unchanged with the current programs and packages.
# Tier: long
#
# The release's own scripts run its examples, in a tree that has its manual and these scripts, and
# is otherwise current. Exactly the checks in `differences` must fail.
# Env: SCRIPTS, the numbers of the scripts to run instead of all.
. "$(dirname "$0")/lib.sh"
. "$e2e/released.sh"

# Prints, separated by tabs: a script, a check of it that fails, and words of the changelog's step.
differences() {
  cat << 'END'
476	the tests in python_test.py pass	`kvd.DELETE`
476	the tests in python_fences_test.py pass	`kvd.RequestFenced`
END
}

# 530 is left out, because it runs README's lost update until an update is lost. So is 472, whose scenarios
# never release a lost lock; 296_old_client_packages.sh runs its examples.
read -ra scripts <<< "${SCRIPTS:-010 193 246 289 297 300 343 400 460 468 470 473 476 477 536 537}"
read -r release commit _ < <(released_table | tail -n 1)
if ! git cat-file -e "$commit^{commit}" 2> /dev/null; then
  plan 1
  skip "the manual of $release" "commit ${commit:0:7} is not in the git history"
  done_testing
fi
plan $((1 + ${#scripts[@]}))

tree=$work/tree
tree_make() {
  local released=(README.md docs tests/e2e tests/clients)
  mkdir "$tree" && git -C "$checkout" ls-files -z | tar cf - -C "$checkout" --null -T - | tar xf - -C "$tree" &&
    (cd "$tree" && rm -r "${released[@]}") && git -C "$checkout" archive "$commit" "${released[@]}" | tar xf - -C "$tree" &&
    # The counter prints the name of its exception, for which the changelog has a step.
    sed -i 's/[.][.][.]Fenced[.][.][.]VALID/...LockLost...VALID/' "$tree/README.md"
}

# Prints the steps that the newest section of the changelog lacks.
unknown_steps() {
  local step section
  section=$(awk '/^## / { n++ } n == 1' CHANGELOG.md | tr -s '\n ' ' ')
  differences | cut -f 3 | sort -u | while read -r step; do
    [[ $section == *"$step"* ]] || echo "$step"
  done
}

# differs_as_listed NUMBER: the script runs to its end, and only its listed checks fail.
differs_as_listed() {
  local log=$work/$1.log long=()
  [ "$1" != 010 ] || long=(KV_TEST_LONG=1) # Otherwise it omits some commands.
  env -u CLUSTER_DIR -u KV_TEST_LONG "${long[@]}" KV_TEST_NETNS=1 BIN="$built" "$tree/tests/e2e/$1"_*.sh > "$log" 2>&1
  diff <(differences | awk -F '\t' -v n="$1" '$1 == n { print $2 }') <(sed -n 's/^not ok [0-9]* - //p' "$log") > "$work/diff" &&
    [ "1..$(grep -cE '^(not )?ok [0-9]' "$log")" = "$(grep '^1\.\.' "$log")" ]
}

must tree_make
is "the changelog has the step of each difference" "" unknown_steps
for script in "${scripts[@]}"; do
  name=$(cd "$tree/tests/e2e" && echo "$script"_*.sh)
  if ok "$release: $name" differs_as_listed "$script"; then
    echo "# $(grep -c '^ok ' "$work/$script.log") checks pass, and $(grep -c '^not ok ' "$work/$script.log") differ as listed"
  else
    { grep -v '^ok ' "$work/$script.log" | grep -B 12 '^not ok' || tail "$work/$script.log"; } | cat - "$work/diff" | sed 's/^/# /'
  fi
done
done_testing
