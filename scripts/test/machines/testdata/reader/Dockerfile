ARG BASE
FROM $BASE
ARG BASE
# The test finds its images by this label.
LABEL orch.test=$BASE
COPY nginx.conf start-db /etc/reader/
