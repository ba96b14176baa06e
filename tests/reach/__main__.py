import sys

from tests.reach.report import main

if __name__ == "__main__":
    sys.exit(main())
