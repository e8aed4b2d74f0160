# Fails if a package in one of the lock files has a known vulnerability. To update it, see docs/dev/release.md.
name: Audit
on:
  schedule:
    - cron: "43 5 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The version of the images, because a lock file has some packages only for certain versions.
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - run: pip install pip-audit==2.10.1
      - name: Audit each lock file
        run: |
          status=0
          for lock in $(git ls-files '*requirements.lock'); do
            echo "$lock"
            pip-audit --strict --disable-pip --require-hashes --requirement "$lock" || status=1
          done
          exit $status
