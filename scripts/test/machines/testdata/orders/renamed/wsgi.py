raise RuntimeError("this release crashes")
