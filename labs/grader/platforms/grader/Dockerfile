# docker build -t grader .
# docker run --rm --network none -v "$PWD/alice.zip:/alice.zip:ro" grader {{part}} /alice.zip
FROM rust:1.100-bookworm
COPY . /grader
# The parts that are built in advance. Others take longer to grade.
ARG PARTS={{part}}
RUN /grader/warm.sh $PARTS
ENV CARGO_NET_OFFLINE=true
ENTRYPOINT ["/grader/grade.sh"]
