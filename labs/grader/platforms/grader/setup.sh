#!/bin/bash
# Gradescope runs this once, when it builds the image in which submissions are graded.
set -e
apt-get update
apt-get install -y build-essential curl git
curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y --default-toolchain none
export PATH="$HOME/.cargo/bin:$PATH"
/autograder/source/warm.sh {{part}}
