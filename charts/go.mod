module github.com/chancery-dev/chancery/charts

go 1.26.3
